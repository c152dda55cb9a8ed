/** The leader refuses a write that newly puts data at risk, and lets the ordinary ones through. */
import { describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { Scene } from './scene.ts';

const folder = '/var/lib/postgresql/data';
const pg = { image: 'postgres:16', volumes: [`pg:${folder}`] };
const web = { image: 'web', volumes: ['up:/up'] };
/** The simulator takes a replica with a folder of its own for a loss, so these stay together. */
const together = { ...web, deploy: { placement: { constraints: ['node.hostname==a2'] } } };
const nfs = { driver_opts: { type: 'nfs', o: 'addr=10.0.0.9', device: ':/pg' } };
const perNode = { replicas: 2, placement: { max_replicas_per_node: 1 } };
const on = (constraint: string) => ({ deploy: { placement: { constraints: [constraint] } } });
const exclusive = { ...pg, 'x-exclusive': true };

function deploy(scene: Scene, services: object, volumes = {}, flags = '-d') {
  const file = JSON.stringify({ services, volumes: { pg: {}, up: {}, ...volumes } });
  return scene.shell.run(`stack deploy --resolve-image never ${flags} -c - app`, file);
}

async function deployed(...args: Parameters<typeof deploy>): Promise<void> {
  const { code, stderr } = await deploy(...args);
  expect(code, stderr).toBe(0);
}

/** Returns the error of a command that fails. */
async function refused(scene: Scene, line: string): Promise<string> {
  const { code, stderr } = await scene.shell.run(line);
  expect(code, line).toBe(1);
  return stderr;
}

/** Stores a spec past the leader's checks, as an earlier release did. */
function store(scene: Scene, name: string, change: (spec: object) => object): Promise<void> {
  return scene.edit('service', scene.view.serviceByName(name).id, ({ spec }) => ({ spec: change(spec) }));
}

const withTwo = (spec: object) => ({ ...spec, Mode: { Replicated: { Replicas: 2 } } });
const listTaskIds = (scene: Scene, name: string) =>
  [...scene.view.tasksOfService(scene.view.serviceByName(name).id)].map(({ id }) => id);

const [replicas, rivals] = [/the replicas of app_db can meet/, /both keep a database/];
const [split, shared] = [/would write to a separate folder/, /on shared storage/];

/** Each row: the services, the volumes, and the refusal if there is one. */
const plans: Readonly<Record<string, readonly [services: object, volumes: object, refusal?: RegExp]>> = {
  'two replicas of a database': [{ db: { ...pg, deploy: { replicas: 2 } } }, { pg: { 'x-one-node': false } }, replicas],
  'an autoscaled database': [
    { db: { ...pg, 'x-autoscale': 'min=1,max=2,cpu=70', deploy: { resources: { limits: { cpus: '1' } } } } },
    {},
    replicas,
  ],
  'replicas of a server behind a script': [{ db: { ...pg, entrypoint: '/start.sh', scale: 2 } }, {}, replicas],
  'Galera on a bind': [
    { db: { image: 'mariadb', volumes: ['/srv/my:/var/lib/mysql'], scale: 3 } },
    {},
    /max_replicas_per_node: 1/,
  ],
  'Galera with one replica for each node': [
    { db: { image: 'mariadb', volumes: ['/srv/my:/var/lib/mysql'], deploy: perNode } },
    {},
  ],
  'one replica for each node on NFS': [{ db: { ...exclusive, deploy: perNode } }, { pg: nfs }, replicas],
  'a global database on NFS': [{ db: { ...exclusive, deploy: { mode: 'global' } } }, { pg: nfs }, replicas],
  'a global database': [{ db: { ...pg, deploy: { mode: 'global' } } }, {}],
  'a volume for each slot': [{ db: { ...pg, scale: 3 } }, { pg: { name: 'pg-{{.Task.Slot}}' } }],
  'a name for each slot, on one export': [
    { db: { ...exclusive, scale: 2 } },
    { pg: { ...nfs, name: 'pg-{{.Task.Slot}}' } },
    /into the volume's name and its device/,
  ],
  'an export for each slot': [
    { db: { ...exclusive, scale: 2 } },
    { pg: { name: 'pg-{{.Task.Slot}}', driver_opts: { ...nfs.driver_opts, device: ':/pg/{{.Task.Slot}}' } } },
  ],
  'replicas that are no database': [{ db: { ...pg, 'x-database': false, scale: 2 } }, { pg: { 'x-one-node': true } }],
  'replicas of a cache': [{ db: { image: 'redis', scale: 2 } }, {}],
  'two servers': [{ db: pg, two: { ...pg, image: 'postgis/postgis:16-3.4' } }, {}, rivals],
  'two servers, of which one waits for a label': [{ db: pg, two: { ...pg, ...on('node.labels.db==1') } }, {}, rivals],
  'two servers on one export under two names': [
    { db: exclusive, two: { ...exclusive, volumes: [`up:${folder}`] } },
    { pg: nfs, up: nfs },
    rivals,
  ],
  'two servers on NFS from two hosts': [
    { db: { ...pg, ...on('node.hostname==a1') }, two: { ...pg, ...on('node.hostname==a2') } },
    { pg: nfs },
    rivals,
  ],
  'two servers on two hosts': [{ db: { ...pg, ...on('node.id==a1') }, two: { ...pg, ...on('node.hostname==a2') } }, {}],
  'two servers whose labels no node has yet': [
    { db: { ...pg, ...on('node.labels.db==1') }, two: { ...pg, ...on('node.labels.db==2') } },
    {},
  ],
  'two servers in two folders of a volume': [{ db: pg, two: { ...pg, environment: { PGDATA: `${folder}/two` } } }, {}],
  'a spare server without replicas': [{ db: pg, two: { ...pg, scale: 0 } }, {}],
  'tools beside a server': [
    { db: pg, own: { ...pg, command: `chown -R 999 ${folder}` }, save: { ...pg, image: 'acme/backup' } },
    {},
  ],
  'a database on NFS': [{ db: pg }, { pg: nfs }, shared],
  'a database on a plugin': [{ db: pg }, { pg: { driver: 'rexray' } }, shared],
  'a database on NFS that only asks for a role': [{ db: { ...pg, ...on('node.role==worker') } }, { pg: nfs }, shared],
  'an exclusive database on NFS': [{ db: exclusive }, { pg: nfs }],
  'a database on NFS that says false': [{ db: { ...pg, 'x-exclusive': false } }, { pg: nfs }],
  'a database on NFS that has the label': [
    { db: { ...pg, deploy: { labels: { 'tscluster.exclusive': 'false' } } } },
    { pg: nfs },
  ],
  'a pinned database on NFS': [{ db: { ...pg, ...on('node.hostname==a2') } }, { pg: nfs }],
  'a database on a disk': [{ db: pg }, { pg: { driver_opts: { type: 'ext4', device: '/dev/sdb' } } }],
  'replicas with uploads': [{ web: { ...web, scale: 2 } }, {}, split],
  'replicas on one node': [{ web: { ...web, scale: 2 } }, { up: { 'x-one-node': true } }],
  'replicas with a folder on each node': [{ web: { ...web, scale: 2 } }, { up: { 'x-one-node': false } }],
  'replicas on an external volume': [{ web: { ...web, scale: 2 } }, { up: { external: true, 'x-one-node': false } }],
  'one replica for each node': [{ web: { ...web, deploy: perNode } }, {}],
  'replicas that only read': [{ web: { ...web, volumes: ['up:/up:ro'], scale: 2 } }, {}],
  'replicas on NFS': [{ web: { ...web, scale: 2 } }, { up: nfs }],
  'a global service': [{ web: { ...web, deploy: { mode: 'global' } } }, {}],
};

test("a deploy's plan is refused for a new risk, and for nothing else", async () => {
  const scene = await Scene.make();
  for (const { volumes } of scene.world.agents) volumes.paths.add('/srv/my');
  for (const [name, [services, volumes, refusal]] of Object.entries(plans)) {
    const { stderr } = await deploy(scene, services, volumes, '--dry-run');
    if (refusal === undefined) expect.soft(stderr, name).not.toMatch(/^Error/m);
    else expect.soft(/^Error.*/ms.exec(stderr)?.[0] ?? stderr, name).toMatch(refusal);
  }
});

describe('a second database server', () => {
  const flags = `--mount source=pg,target=${folder} postgres:16`;

  test('is refused by scaling, creating, starting and rolling back, until the first is gone', async () => {
    const scene = await Scene.make();
    await scene.create('one', flags);
    expect(await refused(scene, 'service scale one=2')).toContain('the replicas of one can meet in volume "pg"');
    const create = `service create -d --no-resolve-image --name two ${flags}`;
    expect(await refused(scene, create.replace('-d', '--dry-run'))).toMatch(rivals);
    expect(await refused(scene, create)).toMatch(rivals);
    await scene.sh('service stop one', create);
    expect(await refused(scene, 'service start one')).toMatch(rivals);
    await scene.update('two', `--mount-add source=other,target=${folder}`);
    await scene.sh('service start -d one');
    const [, removal] = /"(tscluster service rm one)"/.exec(await refused(scene, 'service rollback -d two'));
    await scene.sh(removal, 'service rollback -d two');
  });

  test('does not come from a failed update either, which pauses instead of rolling back', async () => {
    const scene = await Scene.make();
    await scene.create('one', `--update-failure-action rollback --update-monitor 1m ${flags}`);
    await scene.runs('one');
    await scene.update('one', `--mount-add source=other,target=${folder}`);
    await scene.world.pass(10_000);
    await scene.create('two', flags);
    scene.exits.set('postgres:16', 1);
    const status = () => scene.view.serviceByName('one').updateStatus;
    await scene.until('the update has failed', () => status().state !== 'updating');
    expect(status()).toMatchObject({ state: 'paused', message: expect.stringMatching(rivals) });
  });

  test('that runs already can be changed, has advice, and starts again with the printed flag', async () => {
    const scene = await Scene.make();
    await scene.create('one', flags);
    await store(scene, 'one', withTwo);
    await scene.update('one', '--env-add A=1 --replicas 3');
    expect(scene.listProblems().map(({ text }) => text)).toContainEqual(expect.stringContaining('of one can meet'));
    await scene.sh('service stop one');
    const [flag] = /--replicas-max-per-node 1/.exec(await refused(scene, 'service start one'));
    await scene.update('one', flag);
    await scene.sh('service start -d one');
  });
});

describe('a second replica on a local volume', () => {
  test('is refused before any write, and passes with the label that any client sends', async () => {
    const scene = await Scene.make();
    const services = { first: { image: 'x' }, web: { ...together, scale: 2 } };
    const { code, stderr } = await deploy(scene, services);
    expect([code, scene.view.serviceByName('app_first')]).toEqual([1, undefined]);
    const said = await deploy(scene, services, { up: parse(/labels: \{.*?\}/.exec(stderr)[0]) });
    expect(said).toMatchObject({ code: 0, stderr: expect.not.stringContaining('separate folder') });
    // A client that drops the key splits nothing that was one.
    await deployed(scene, services);
  });

  test('passes with the printed option of the mount', async () => {
    const scene = await Scene.make();
    await scene.create('web', '--mount source=up,target=/up web');
    const [option] = /volume-label=\S+/.exec(await refused(scene, 'service scale web=2'));
    await scene.update('web', `--mount-add source=up,target=/up,${option}`);
    await scene.sh('service scale web=2');
    expect(new Set(scene.nodesOf('web')).size).toBe(1);
    expect(await refused(scene, 'service update -d --mount-add source=up,target=/up web')).toMatch(split);
  });

  test('is refused when another service takes x-one-node away', async () => {
    const scene = await Scene.make();
    await scene.create('owner', '--mount source=up,target=/up,volume-label=tscluster.one-node=true web');
    await scene.create('web', '--replicas 2 --mount source=up,target=/up web');
    expect(await refused(scene, 'service update -d --mount-add source=up,target=/up owner')).toMatch(split);
  });

  test('that runs already is not judged, nor is its start or a rollback to it', async () => {
    const scene = await Scene.make();
    await deployed(scene, { web: together });
    await store(scene, 'app_web', withTwo);
    expect(scene.found('split').text).toContain('is a separate folder on each node');
    await deployed(scene, { web: { ...together, scale: 3 } }, {}, '');
    await scene.sh('stack stop app', 'stack start app');
    await deployed(scene, { web: { ...together, scale: 3 } }, { up: { 'x-one-node': true } }, '');
    await scene.sh('stack rollback -d app');
    expect(JSON.stringify(scene.view.serviceByName('app_web').spec)).not.toContain('one-node');
  });
});

test('writing x-one-node: false and x-exclusive: false replaces no task, and is stored', async () => {
  const scene = await Scene.make();
  await deployed(scene, { web: together }, {}, '');
  const before = listTaskIds(scene, 'app_web');
  const file = [{ web: { ...together, 'x-exclusive': false } }, { up: { 'x-one-node': false } }] as const;
  await deployed(scene, ...file, '');
  expect(listTaskIds(scene, 'app_web')).toEqual(before);
  await scene.sh('service scale app_web=2');
});

test('a database that is on shared storage already is not judged, unless it gives up x-exclusive: true', async () => {
  const scene = await Scene.make();
  await deployed(scene, { db: exclusive }, { pg: nfs });
  expect((await deploy(scene, { db: pg }, { pg: nfs })).stderr).toMatch(shared);
  await store(scene, 'app_db', (spec) => ({ ...spec, Labels: { 'com.docker.stack.namespace': 'app' } }));
  await deployed(scene, { db: { ...pg, environment: { A: '1' } } }, { pg: nfs });
});

describe("RabbitMQ's hostname", () => {
  const hostnamesOf = (scene: Scene, name: string) =>
    listTaskIds(scene, name).map((id) => scene.view.get('task', id).spec.ContainerSpec.Hostname);

  test('lasts for a service that no deploy has made', async () => {
    const scene = await Scene.make();
    await scene.create('mq', '--mount source=mq,target=/var/lib/rabbitmq rabbitmq');
    await scene.runs('mq');
    await scene.sh("service update --no-resolve-image --force --hostname '' mq");
    expect(hostnamesOf(scene, 'mq')).toEqual(['mq', 'mq']);
  });

  test('is adopted from the task of an earlier release, with no restart and no lasting difference', async () => {
    const scene = await Scene.make();
    const mq = { image: 'rabbitmq', volumes: ['up:/var/lib/rabbitmq'] };
    await deployed(scene, { mq }, {}, '');
    const [id] = listTaskIds(scene, 'app_mq');
    const unnamed = ({ ContainerSpec: { Hostname: _, ...ContainerSpec }, ...task }) => ({ ...task, ContainerSpec });
    await store(scene, 'app_mq', (spec) => ({ ...spec, TaskTemplate: unnamed(spec.TaskTemplate) }));
    await scene.edit('task', id, ({ spec }) => ({ spec: unnamed(spec) }));
    await scene.update('app_mq', '--label-add a=b');
    expect(scene.found('data-at-risk').text).toContain(`give it the hostname "${id.slice(0, 12)}"`);
    scene.world.leader().crash();
    await scene.world.pass(15_000);

    await deployed(scene, { mq }, {}, '');
    expect(listTaskIds(scene, 'app_mq')).toEqual([id]);
    expect((await deploy(scene, { mq }, {}, '--dry-run')).stdout).not.toContain('hostname');
    await scene.sh('service rollback --to 1 app_mq', 'service restart app_mq');
    expect(hostnamesOf(scene, 'app_mq')).toEqual([id.slice(0, 12), id.slice(0, 12)]);
  });
});
