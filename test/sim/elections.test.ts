/** Each kind of command, started just after the leader is lost, works and has its effect once. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { describe, expect, test } from 'vitest';
import { createClient } from '../../src/client/index.ts';
import { makeMember, readArchive, writeArchive } from '../support/tar-archives.ts';
import { isAll } from '../support/tier.ts';
import { unpack } from './archives.ts';
import { ElectionScene } from './election-scene.ts';
import { holds, imageOf } from './pushes.ts';

interface Row {
  /** What the user has done while the cluster was well. */
  readonly before?: (scene: ElectionScene) => Promise<unknown>;
  readonly run: (scene: ElectionScene) => Promise<unknown>;
  /** The containers that the command starts. Absent: none. */
  readonly starts?: readonly string[];
  /** Any node may have what the command is about, so it refuses while the earlier leader is away. */
  readonly needsEachNode?: true;
  /** The node of the stack, whatever the case says. */
  readonly stackOn?: string;
  readonly check?: (scene: ElectionScene, result: unknown) => unknown;
}

const image = imageOf('web', { bytes: 1_000 });
const [config, ...layers] = image.blobs;
const imageArchive = writeArchive(
  Object.entries({
    'manifest.json': JSON.stringify([{ Config: 'config.json', RepoTags: ['shop/own:1'], Layers: ['0.tar', '1.tar'] }]),
    'config.json': config,
    '0.tar': layers[0],
    '1.tar': layers[1],
  }).map(([name, bytes]) => makeMember('file', name, { content: bytes.toString('latin1') })),
);
const inDir = (scene: ElectionScene, name: string) => join(scene.shell.dir, name);

async function loadImage(scene: ElectionScene): Promise<void> {
  scene.write('image.tar', imageArchive);
  await scene.sh(`image load -i ${inDir(scene, 'image.tar')}`);
}

async function setUpBackups(scene: ElectionScene): Promise<void> {
  await scene.sh('secret create offsite -', 'RESTIC_REPOSITORY=rest:https://backups.test\nRESTIC_PASSWORD=x\n');
  await scene.sh('update --backup-to offsite');
}

async function backUp(scene: ElectionScene): Promise<void> {
  await setUpBackups(scene);
  await scene.sh('backups run');
}

async function removeStack(scene: ElectionScene): Promise<void> {
  await scene.sh('stack rm shop');
  await scene.world.pass(20_000);
}

const listSaved = ({ repository }: ElectionScene) => repository.snapshots.filter(({ path }) => /shop_data/.test(path));

/** Sends what `docker service update` sends, and what `docker stack deploy` sends for one service. */
function updateAsDocker(scene: ElectionScene, isDeploy: boolean): Promise<unknown> {
  return scene.docker(async (docker) => {
    await docker.ping();
    const filters = { label: ['com.docker.stack.namespace=shop'] };
    if (isDeploy)
      await Promise.all([docker.info(), docker.listNetworks({ filters }), docker.listServices({ filters })]);
    const service = docker.getService('shop_web');
    const { Spec, Version } = await service.inspect();
    Spec.TaskTemplate.ContainerSpec.Image = 'web:2';
    await service.update({ ...Spec, version: Version.Index });
  });
}

const writes: Record<string, Row> = {
  'stack deploy with a migration': {
    run: (scene) => scene.deployShop(2),
    starts: ['shop_migrate once:2', 'shop_web web:2'],
  },
  'stack rollback': {
    before: (scene) => scene.deployShop(2),
    run: (scene) => scene.sh('stack rollback shop'),
    starts: ['shop_web web:1'],
  },
  'secret update': { run: (scene) => scene.sh('secret update shop_pw -', 'second'), starts: ['shop_web web:1'] },
  'service scale': { run: (scene) => scene.sh('service scale shop_web=2'), starts: ['shop_web web:1'] },
  'service restart': { run: (scene) => scene.sh('service restart shop_web'), starts: ['shop_web web:1'] },
  'stack stop': {
    run: (scene) => scene.sh('stack stop shop'),
    check: (scene) => expect(scene.listRunning()).toEqual([]),
  },
  'stack start': {
    before: (scene) => scene.sh('stack stop shop'),
    run: (scene) => scene.sh('stack start shop'),
    starts: ['shop_db store:1', 'shop_web web:1'],
  },
  'secret create': {
    run: (scene) => scene.sh('secret create token -', 'x'),
    check: ({ view }) => expect([...view.list('secret')].filter(({ spec }) => spec.Name === 'token')).toHaveLength(1),
  },
  'docker stack deploy': { run: (scene) => updateAsDocker(scene, true), starts: ['shop_web web:2'] },
  'docker service update': { run: (scene) => updateAsDocker(scene, false), starts: ['shop_web web:2'] },
  'image load': {
    run: loadImage,
    check: ({ view, world }) => {
      expect([...view.list('image')].flatMap(({ names }) => names)).toEqual([expect.stringContaining('shop/own:1')]);
      expect(holds(world.managers[1], { body: config, blobs: [] })).toBe(true);
    },
  },
  'image save': {
    before: loadImage,
    run: (scene) => scene.sh(`image save -o ${inDir(scene, 'saved.tar')} shop/own:1`),
    check: async (scene) => {
      const members = await readArchive(readFileSync(inDir(scene, 'saved.tar')));
      expect(members.map(({ content }) => content)).toContain(config.toString('latin1'));
    },
  },
  'node promote': {
    run: (scene) => scene.sh('node promote a4'),
    check: ({ view }) => expect(view.get('node', 'a4').spec.Role).toBe('manager'),
  },
  'node update --availability drain': {
    before: async (scene) => {
      await scene.sh('service create --no-resolve-image --name cache --constraint node.id==a4 cache:1');
      await scene.sh('service update --constraint-rm node.id==a4 cache');
    },
    run: (scene) => scene.sh('node update --detach=false --availability drain a4'),
    stackOn: 'm3',
    starts: ['cache cache:1'],
    check: (scene) => expect(scene.host('a4').executor.running()).toEqual([]),
  },
};

const questions: Record<string, Row> = {
  'a first deploy with ./data': {
    run: (scene) => {
      const deploy = { placement: { constraints: [`node.hostname==${scene.node.name}`] } };
      const services = { site: { image: 'site:1', volumes: ['./data:/data'], deploy } };
      scene.write('blog.yaml', JSON.stringify({ services }));
      return scene.sh('stack deploy --resolve-image never --wait -c blog.yaml blog');
    },
    starts: ['blog_site site:1'],
    needsEachNode: true,
  },
  'service run': {
    run: (scene) => scene.sh('service run shop_web echo hello'),
    check: (_, output) => expect(output.match(/hello/g)).toHaveLength(1),
  },
  exec: {
    run: (scene) => scene.sh(`exec ${scene.findContainer('shop_db')} echo hello`),
    check: (_, output) => expect(output).toBe('hello\n'),
  },
  'docker exec': {
    run: (scene) =>
      scene.docker(async (docker) => {
        const options = { Cmd: ['echo', 'hello'], AttachStdout: true, Tty: true };
        const exec = await docker.getContainer(scene.findContainer('shop_db')).exec(options);
        return text(await exec.start({ Tty: true }));
      }),
    check: (_, output) => expect(output).toBe('hello\n'),
  },
  cp: {
    run: (scene) => scene.sh(`cp ${scene.findContainer('shop_db')}:/etc/motd ${inDir(scene, 'motd')}`),
    check: (scene) => expect(readFileSync(inDir(scene, 'motd'), 'utf8')).toBe('hello'),
  },
  'port-forward': {
    run: (scene) =>
      scene.shell.serve(async (path) => {
        const { containers } = createClient({ host: `unix://${path}` });
        return text(await containers.forward(scene.findContainer('shop_db'), 80));
      }),
    check: (_, output) => expect(output).toBe('pong'),
  },
  logs: {
    run: (scene) => scene.sh(`logs ${scene.findContainer('shop_db')}`),
    check: (_, output) => expect(output).toBe('ready to serve\n'),
  },
  'docker logs -f': {
    run: (scene) =>
      scene.docker(async (docker) => {
        const logs = await docker.getContainer(scene.findContainer('shop_db')).logs({ follow: true, stdout: true });
        for await (const chunk of logs) return String(chunk);
      }),
    check: (_, output) => expect(output).toContain('ready to serve'),
  },
  'service logs': {
    run: (scene) => scene.sh('service logs --raw shop_db'),
    check: (_, output) => expect(output).toMatch(/^ready to serve\n(?!.*\b(m2|m3|a4)\b)/s),
  },
  'volume ls': {
    run: (scene) => scene.shell.run('volume ls'),
    check: (_, { code, stdout, stderr }) => {
      expect([code, stdout]).toEqual([0, expect.stringContaining('shop_data')]);
      expect(stderr).not.toMatch(/\b(m2|m3|a4)\b/);
    },
  },
  'volume export': {
    run: (scene) => scene.sh(`volume export -o ${inDir(scene, 'data.tar')} shop_data`),
    check: (scene) => expect(unpack(readFileSync(inDir(scene, 'data.tar'))).text).toBe('rows'),
  },
  'volume import': {
    before: (scene) => scene.sh(`volume export -o ${inDir(scene, 'data.tar')} shop_data`),
    run: (scene) => scene.sh(`volume import --node ${scene.node.name} -i ${inDir(scene, 'data.tar')} copy`),
    check: (scene) => expect(scene.read('copy')).toBe('rows'),
  },
  'volume move': {
    before: (scene) => scene.sh(`service update --constraint-rm node.hostname==${scene.node.name} shop_db`),
    run: (scene) => scene.sh('volume move shop_data m2'),
    starts: ['shop_db store:1'],
    check: (scene) => expect(scene.read('shop_data', scene.host('m2'))).toBe('rows'),
  },
  'volume rm': {
    before: removeStack,
    run: (scene) => scene.sh('volume rm shop_data'),
    check: (scene) => expect(scene.read('shop_data')).toBeUndefined(),
  },
  'stack rm --volumes': {
    run: (scene) => scene.sh('stack rm --volumes shop'),
    check: (scene, output) => {
      expect([scene.read('shop_data'), scene.listRunning()]).toEqual([undefined, []]);
      expect(output).not.toContain('stays');
    },
  },
  'backups run': {
    before: setUpBackups,
    run: (scene) => scene.sh('backups run'),
    check: (scene) => expect(listSaved(scene)).toHaveLength(1),
  },
  'volume restore --as': {
    before: backUp,
    run: (scene) => scene.sh('volume restore --as copy shop_data'),
    check: (scene) => expect(scene.world.agents.flatMap((host) => scene.read('copy', host) ?? [])).toEqual(['rows']),
  },
  'backups rm': {
    before: async (scene) => {
      await backUp(scene);
      await removeStack(scene);
      await scene.sh('volume rm shop_data');
    },
    run: (scene) => scene.sh('backups rm --force shop_data'),
    needsEachNode: true,
    check: (scene) => expect(listSaved(scene)).toEqual([]),
  },
};

// A worker notices the loss by its heartbeats, and a manager's agent hears of it from Raft.
describe.for([
  { how: 'kill', node: 'm3', rows: { ...writes, ...questions } },
  { how: 'cut', node: 'a4', rows: { ...writes, ...questions } },
  { how: 'cut', node: 'm3', rows: isAll ? questions : { exec: questions.exec } },
])('just after a $how of the leader, with the stack on $node', ({ how, node, rows }) => {
  // The seed decides which follower wins the election, and how slow the network is.
  test.for(Object.entries(rows).map(([name, row], seed) => ({ name, row, seed })))('$name', async ({ row, seed }) => {
    const scene = await ElectionScene.make(seed, row.stackOn ?? node);
    await row.before?.(scene);
    await scene.world.pass(1_000);
    scene.loseLeader(how);
    await scene.world.pass(20);
    if (row.needsEachNode && how === 'cut') {
      await expect(row.run(scene)).rejects.toThrow(/(data on|node) m1(, which cannot be asked| may have it)/);
      scene.world.network.heal('m1');
      await scene.until('m1 is back', () => scene.view.get('node', 'm1').status.state === 'ready' && scene.world.calm);
    }
    const result = await row.run(scene);
    await scene.world.pass(10_000);
    expect(scene.started.toSorted()).toEqual(row.starts ?? []);
    await row.check?.(scene, result);
  });
});

describe.for(['kill', 'cut'])('with a %s of the leader in the middle of a call', (how) => {
  /** Loses the leader when a call of this method reaches it, before or after it has done the work. */
  async function loseLeaderIn(method: string, moment: 'before' | 'after'): Promise<ElectionScene> {
    const scene = await ElectionScene.make(0, 'a4');
    const { service } = scene.world.leader().process.manager;
    const call = service.call.bind(service);
    service.call = async (called, ...rest) => {
      if (called !== method) return call(called, ...rest);
      if (moment === 'after') await call(called, ...rest);
      scene.loseLeader(how);
      return new Promise(() => {});
    };
    return scene;
  }

  test.for([
    ['volume.list', 'volume ls', 'shop_data'],
    ['node.openStream', 'service logs shop_db', 'ready to serve'],
  ])('the read %s is repeated', async ([method, line, output]) => {
    const scene = await loseLeaderIn(method, 'before');
    expect(await scene.sh(line)).toContain(output);
  });

  test.for(['before', 'after'])('a creation that is lost %s its work makes one object', async (moment) => {
    const scene = await loseLeaderIn('secret.create', moment);
    await scene.sh('secret create token -', 'x');
    expect([...scene.view.list('secret')].filter(({ spec }) => spec.Name === 'token')).toHaveLength(1);
  });

  test('a scaling is not repeated, and the repeat that its error calls safe is so', async () => {
    const scene = await loseLeaderIn('service.update', 'after');
    expect(await scene.shell.run('service scale shop_web=2')).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/The leader m1 was lost .* may or may not have been made\. It is safe to repeat/),
    });
    await scene.sh('service scale shop_web=2');
    expect(scene.listRunning().filter((container) => container.startsWith('shop_web'))).toHaveLength(2);
  });

  test('a restart is not repeated, and its error says to check first', async () => {
    const scene = await loseLeaderIn('service.act', 'after');
    expect(await scene.shell.run('service restart shop_web')).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/The leader m1 was lost .* Check that before you repeat the command/),
    });
    await scene.world.pass(15_000);
    expect(scene.started).toEqual(['shop_web web:1']);
  });
});

describe('without a quorum', () => {
  async function loseQuorum(): Promise<ElectionScene> {
    const scene = await ElectionScene.make(0, 'a4');
    for (const name of ['m1', 'm3']) scene.world.network.cut(name);
    await scene.until('m2 misses the leader', () => scene.shell.host.process.raft.leader() === undefined);
    return scene;
  }

  test.for(['service ls', 'service scale shop_web=2'])('%s works if it returns within ten seconds', async (line) => {
    const scene = await loseQuorum();
    await scene.world.pass(4_000);
    scene.world.clock.timer(2_000, () => scene.world.network.heal('m3'));
    await scene.sh(line);
  });

  test.for(['service ls', 'secret create token -'])('%s fails at once after ten seconds', async (line) => {
    const scene = await loseQuorum();
    const refusal = { code: 1, stderr: expect.stringContaining('The cluster does not have a leader') };
    expect(await scene.shell.run(line, 'x')).toMatchObject(refusal);
    expect(scene.shell.host.process.manager.backend.awaitElection()).toBeUndefined();
    expect(await scene.shell.run(line, 'x')).toMatchObject(refusal);
  });
});
