/** The leader refuses a write that newly puts data at risk, and lets the ordinary ones through. */
import { describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { isOneOff } from '../../src/model/services/one-off.ts';
import { Scene } from './scene.ts';

const folder = '/var/lib/postgresql/data';
const pg = { image: 'postgres:16', volumes: [`pg:${folder}`] };
const web = { image: 'web', volumes: ['up:/up'] };
const readers = { ...web, volumes: ['up:/up:ro'], scale: 3 };
const nfs = { driver_opts: { type: 'nfs', o: 'addr=10.0.0.9', device: ':/pg' } };
const perNode = { replicas: 2, placement: { max_replicas_per_node: 1 } };
const on = (constraint: string) => ({ deploy: { placement: { constraints: [constraint] } } });
const startFirst = { deploy: { update_config: { order: 'start-first' } } };
const bound = (device: string) => ({ driver_opts: { type: 'none', o: 'bind', device } });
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
const [split, shared] = [/would have a separate folder/, /on shared storage/];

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
  'an exclusive database with start-first': [{ db: { ...exclusive, ...startFirst } }, { pg: nfs }],
  'an exclusive site with start-first': [
    { web: { ...web, ...startFirst, 'x-exclusive': true } },
    {},
    /with stop-first/,
  ],
  'a relative device': [{ web }, { up: bound('./up') }, /the device .\/up is relative/],
  'a device from a template': [{ web }, { up: bound('{{.Service.Labels.dir}}/up') }],
  'a database on a disk': [{ db: pg }, { pg: { driver_opts: { type: 'ext4', device: '/dev/sdb' } } }],
  'replicas with uploads': [{ web: { ...web, scale: 2 } }, {}, split],
  'replicas on one node': [{ web: { ...web, scale: 2 } }, { up: { 'x-one-node': true } }],
  'replicas with a folder on each node': [{ web: { ...web, scale: 2 } }, { up: { 'x-one-node': false } }],
  'replicas on an external volume': [{ web: { ...web, scale: 2 } }, { up: { external: true, 'x-one-node': false } }],
  'one replica for each node': [{ web: { ...web, deploy: perNode } }, {}],
  'replicas that only read': [{ web: { ...web, volumes: ['up:/up:ro'], scale: 2 } }, {}],
  'replicas on NFS': [{ web: { ...web, scale: 2 } }, { up: nfs }],
  'readers beside a writer': [{ one: web, web: readers }, {}, split],
  'a writer beside readers': [{ web: readers, one: web }, {}, split],
  'readers that follow the writer': [{ one: web, web: { ...readers, ...on('node.services==one') } }, {}],
  'one reader': [{ one: web, web: { ...readers, scale: 1 } }, {}],
  'readers beside a global writer': [{ one: { ...web, deploy: { mode: 'global' } }, web: readers }, {}],
  'a global reader': [{ one: web, web: { ...web, volumes: readers.volumes, deploy: { mode: 'global' } } }, {}],
  'readers of logs': [{ one: { ...web, volumes: ['up:/app/logs'] }, web: readers }, {}],
  'replicas with a cache': [{ web: { ...web, volumes: ['up:/var/cache/nginx'], scale: 2 } }, {}],
  'replicas on one host': [{ web: { ...web, ...on('node.hostname==a2'), scale: 2 } }, {}],
  'replicas on any worker': [{ web: { ...web, ...on('node.role==worker'), scale: 2 } }, {}, split],
  'replicas whose files need no backup': [{ web: { ...web, scale: 2 } }, { up: { 'x-backup': false } }],
  'replicas whose files are disposable': [{ web: { ...web, scale: 2, 'x-sticky': false } }, {}],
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
    await scene.update('one', `--mount-add source=other,target=${folder} --leave-volume pg`);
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

describe('a one-off of a database', () => {
  async function run(scene: Scene, service: string, Args: readonly string[]): Promise<string> {
    const { backend } = scene.world.leader().process.manager;
    let outcome: string | undefined;
    const call = backend.call('service.oneOff', { service, command: { Args, Tty: false, OpenStdin: false } });
    scene.world.run(call.then(() => 'runs', String).then((text) => (outcome = text)));
    await scene.until('the leader has answered', () => outcome !== undefined);
    return outcome;
  }
  const listOneOffs = (scene: Scene) => [...scene.view.list('service')].filter(({ spec }) => isOneOff(spec.Labels));

  test('may be any tool, but a server only while the service is stopped', async () => {
    const scene = await Scene.make();
    await scene.create('one', `--mount source=pg,target=${folder} postgres:16`);
    await scene.runs('one');
    for (const tool of ['psql -h one', 'pg_dump -U postgres postgres', 'bash', 'postgres --version'])
      expect(await run(scene, 'one', tool.split(' ')), tool).toBe('runs');
    expect(await run(scene, 'one', [])).toContain('would start a server beside that of one in volume "pg"');
    const [, stop] = /"(tscluster .*?)"/.exec(await run(scene, 'one', ['postgres', '--single']));
    await scene.sh(stop);
    expect(await run(scene, 'one', ['postgres', '--single'])).toBe('runs');
    expect(await run(scene, 'one', ['postgres'])).toContain('the one-off task one-run-');
    const [, removal] = /"(tscluster .*?)"/.exec(await refused(scene, 'service start one'));
    await scene.sh(removal, 'service start -d one');
    expect(listOneOffs(scene)).toHaveLength(4);
  });

  test('does not repeat the script that starts the server', async () => {
    const scene = await Scene.make();
    await scene.create('one', `--mount source=pg,target=${folder} own start-db`);
    expect(await run(scene, 'one', [])).toContain('would start a server');
    expect(await run(scene, 'one', ['psql'])).toBe('runs');
  });
});

test('a database on shared storage passes with the printed label, also with start-first', async () => {
  const scene = await Scene.make();
  const { stderr } = await deploy(scene, { db: { ...pg, ...startFirst } }, { pg: nfs });
  const labels = parse(/under deploy.labels of db in the stack file, and deploy again:\n(.*)/.exec(stderr)[1]);
  expect(labels).toEqual({ 'tscluster.exclusive': 'true' });
  await deployed(scene, { db: { ...pg, deploy: { ...startFirst.deploy, labels } } }, { pg: nfs });
});

test('a relative device is refused to every client, unless the service has it already', async () => {
  const scene = await Scene.make();
  const both = { image: 'web', volumes: ['up:/up', 'pg:/seed:ro'] };
  const { stderr } = await deploy(scene, { web: both }, { up: bound('uploads'), pg: bound('~/seed') });
  expect(parse(stderr.match(/^ +- .*/gm).join('\n')).sort()).toEqual(['./uploads:/up', '~/seed:/seed:ro']);

  const options = ['type=none', 'o=bind', 'device=./d'];
  const mount = `--mount source=dd,target=/d,${options.map((one) => `volume-opt=${one}`).join()}`;
  for (const line of [
    `service create -d --no-resolve-image ${mount} web`,
    `volume create -o ${options.join(' -o ')} dd`,
  ])
    expect(await refused(scene, line)).toContain('the device ./d is relative');
  await scene.create('old', `--replicas 0 ${mount.replace('./d', '/srv/d')} web`);
  await store(scene, 'old', (spec) => JSON.parse(JSON.stringify(spec).replace('/srv/d', './d')));
  await scene.update('old', '--env-add A=1');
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
    await scene.edit('cluster', scene.view.cluster().id, () => ({ convertedUpTo: 2 }));
    scene.world.leader().crash();
    await scene.world.pass(15_000);

    await deployed(scene, { mq }, {}, '');
    expect(listTaskIds(scene, 'app_mq')).toEqual([id]);
    expect((await deploy(scene, { mq }, {}, '--dry-run')).stdout).not.toContain('hostname');
    await scene.sh('service rollback --to 1 app_mq', 'service restart app_mq');
    expect(hostnamesOf(scene, 'app_mq')).toEqual([id.slice(0, 12), id.slice(0, 12)]);
  });
});
