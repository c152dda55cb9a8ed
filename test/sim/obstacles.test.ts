/**
 * Each row provokes an obstacle of a deploy, writes the first line that it prints, and sees the
 * stack run with the database's data still there.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { parse } from 'yaml';
import { Client } from '../../src/client/client.ts';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
import { noticeRules } from '../../src/model/notice-kinds.ts';
import { createAuthority } from '../../src/pki/root.ts';
import { refusals } from '../../src/stack/refusals.ts';
import { BackupRun } from './backup-run.ts';
import { databaseFolder } from './files.ts';
import { Shell } from './shell.ts';

const root = createAuthority(new VirtualClock().now());
const deploy = 'stack deploy -d --resolve-image never app';

// These simulated managers run no agent, and would count as nodes that cannot be asked.
const { findPaths } = Client.prototype;
vi.spyOn(Client.prototype, 'findPaths').mockImplementation(async function (this: Client, paths) {
  return (await findPaths.call(this, paths)).filter(({ Hostname }) => !['m2', 'm3'].includes(Hostname));
});

/** A deployed stack whose database has written to the volume of `./pg`. */
class Project extends BackupRun {
  readonly shell = new Shell(this.world);
  readonly file = {
    services: { db: { image: 'db', volumes: [`./pg:${databaseFolder}`] }, a: { image: 'x' } },
    volumes: {},
  };
  /** The volume with the data. */
  data = '';

  static async make(): Promise<Project> {
    const project = await new Project(2, 5, { hasAgentOnManager: true, root }).setUp();
    project.git('init -qb main');
    await project.deployed();
    project.data = project.spec('db').TaskTemplate.ContainerSpec.Mounts[0].Source;
    return project;
  }

  spec(key: string) {
    return this.view.serviceByName(`app_${key}`).spec;
  }

  path(name: string): string {
    return join(this.shell.dir, name);
  }

  write(name: string, content: string | Buffer): void {
    mkdirSync(dirname(this.path(name)), { recursive: true });
    writeFileSync(this.path(name), content);
  }

  git(line: string): void {
    const settings = '-c protocol.file.allow=always -c user.name=test -c user.email=test@example.org';
    const env = { PATH: process.env['PATH'], HOME: this.shell.dir };
    execFileSync('git', `${settings} ${line}`.split(' '), { cwd: this.shell.dir, env, stdio: 'pipe' });
  }

  set(key: string, keys: object): void {
    this.file.services[key] = { image: 'x', ...this.file.services[key], ...keys };
  }

  mounts(...volumes: unknown[]): void {
    this.set('a', { volumes });
  }

  attempt(flags = '') {
    this.write('compose.yaml', JSON.stringify(this.file));
    return this.shell.run(`${deploy} ${flags}`);
  }

  /** Returns its notices. */
  async deployed(): Promise<string> {
    const { code, stderr } = await this.attempt();
    expect(code, stderr).toBe(0);
    await this.world.pass(500);
    await this.world.until(() => this.world.wrongService(), 90_000);
    return stderr;
  }

  /** Where the service's task runs. */
  nodeOf(key: string): string | undefined {
    const { id } = this.view.serviceByName(`app_${key}`);
    return [...this.view.tasksOfService(id)].find((task) => this.host(task.nodeId).executor.isRunning(task.id))?.nodeId;
  }
}

type Remedy = (project: Project, text: string) => unknown;

/** The first mount that is offered, with the volume that it declares. */
const writeMount: Remedy = (project, text) => {
  const [, line, declared] = /^ +- (\{.*?\}) {2}#(?:.*top-level volumes: (.*))?/m.exec(text) ?? expect.fail(text);
  const mount = parse(line);
  const service = mount.target === databaseFolder ? project.file.services.db : project.file.services.a;
  service.volumes = [mount];
  Object.assign(project.file.volumes, parse(declared ?? '{}'));
};

const writeKey =
  (service: string, pattern: RegExp): Remedy =>
  (project, text) =>
    project.set(service, parse(pattern.exec(text)?.[1] ?? expect.fail(text)));

const runCommand: Remedy = (project, text) =>
  project.shell.ok(/tscluster [^"\n]*/.exec(text)?.[0] ?? expect.fail(text));

const checkOut: Remedy = (project, text) => project.git(/"git ([^"]*)"/.exec(text)?.[1] ?? expect.fail(text));

function addSubmodule(project: Project): void {
  project.write('upstream/style.css', 'text');
  for (const line of ['init -qb main', 'add .', 'commit -qm first']) project.git(`-C upstream ${line}`);
  project.git('submodule add ./upstream theme');
  project.mounts('./theme:/theme:ro');
}

interface Row {
  readonly provoke: (project: Project) => unknown;
  readonly says: RegExp;
  /** By default `writeMount`. */
  readonly remedy?: Remedy;
  /** Why the remedy lies outside the cluster and the stack file. The row only has its effect. */
  readonly outside?: string;
}

const binary = Buffer.from([1, 0, 2]);
const inImage = { outside: 'the files go into an image', remedy: (project: Project) => project.mounts() };

const rows: Readonly<Record<string, Row>> = {
  twoChoices: {
    provoke: (p) =>
      p.mounts(
        ...['volume', 'files'].map((kind) => ({ type: 'bind', source: './d', target: `/${kind}`, 'x-mount': kind })),
      ),
    says: /has both/,
    remedy: (p) => p.file.services.a.volumes.pop(),
  },
  missing: { provoke: (p) => p.mounts('./d:/d:ro'), says: /does not exist/ },
  withoutText: { provoke: (p) => (p.write('d', binary), p.mounts('./d:/d')), says: /not a text file/ },
  mayBeData: { provoke: (p) => (p.write('d/base', binary), p.mounts('./d:/d')), says: /may be data/ },
  silentNode: {
    async provoke(p) {
      await p.powerOff(['a1', 'a2', 'a3'].find((name) => ![p.nodeOf('db'), p.nodeOf('a')].includes(name)));
      p.mounts('./d:/d');
    },
    says: /cannot be asked/,
  },
  replacesData: {
    async provoke(p) {
      for (const { volumes } of p.world.agents) volumes.paths.add('/srv/files');
      p.mounts('/srv/files:/d:ro');
      await p.deployed();
      p.mounts('./d:/d');
    },
    says: /take the place of the node's/,
  },
  leavesData: {
    provoke: (p) => p.set('db', { volumes: [`./moved:${databaseFolder}`] }),
    says: /in place of volume "app\.pg/,
  },
  replacesUpload: {
    async provoke(p) {
      addSubmodule(p);
      await p.deployed();
      p.git('submodule deinit --force theme');
    },
    says: /an earlier deploy has uploaded/,
    remedy: checkOut,
  },
  uncovers: {
    async provoke(p) {
      Object.assign(p.file.volumes, { dev: {}, prod: {} });
      p.mounts('prod:/d', 'dev:/d/');
      await p.deployed();
      p.mounts('prod:/d');
    },
    says: /mounted twice now. Its tasks see volume "app_dev"/,
  },
  nested: {
    provoke: (p) => (p.mounts('./d:/d'), p.set('b', { volumes: ['./d/e:/e'] })),
    says: /would not see its files/,
    remedy: (p, text) => p.file.services.a.volumes.push(/Add "(.*?)"/.exec(text)[1]),
  },
  linkOut: {
    provoke: (p) => (symlinkSync(dirname(p.shell.dir), p.path('d')), p.mounts('./d:/d:ro')),
    says: /link out of the project/,
    outside: 'the user copies files',
    remedy: (p) => (rmSync(p.path('d')), p.write('d', 'text')),
  },
  tooLarge: {
    provoke: (p) => (p.write('d', Buffer.alloc(2 ** 20)), p.mounts('./d:/d:ro')),
    says: /is larger than/,
    ...inImage,
  },
  stackTooLarge: {
    provoke(p) {
      const names = Array.from({ length: 9 }, (_, at) => `d${at}`);
      for (const name of names) p.write(name, Buffer.alloc(1e6));
      p.mounts(...names.map((name) => `./${name}:/${name}:ro`));
    },
    says: /uploads of this stack/,
    ...inImage,
  },
  sharedNamespace: {
    provoke: (p) => p.set('a', { network_mode: 'service:db' }),
    says: /share no network namespace. Remove this line/,
    remedy: (p) => p.set('a', { network_mode: undefined }),
  },
  proxyPort: {
    provoke: (p) => (p.set('a', { ports: ['80:3000'] }), p.set('b', { 'x-routes': ['b.test:80,tls=off'] })),
    says: /cannot be published/,
    remedy: (p, text) =>
      p.set('a', { ports: undefined, ...parse(/write (x-routes: \S+)/.exec(text)[1].replace('HOST', 'a.localhost')) }),
  },
  renamedBesideOld: {
    provoke: (p) => void (p.file.services = { pg: p.file.services.db }),
    says: /would start beside/,
    remedy: runCommand,
  },
  staleSecret: {
    async provoke(p) {
      p.file.secrets = { pw: { file: 'pw' } };
      p.set('a', { secrets: ['pw'] });
      for (const password of ['old', 'new']) {
        p.write('pw', password);
        await p.deployed();
      }
      p.write('pw', 'old');
    },
    says: /would go back/,
    remedy: (p, text) => p.attempt(/--revert-secret \S+/.exec(text)[0]),
  },
  lostVariable: {
    provoke: async (p) => (
      p.set('a', { user: '$WHO' }), p.write('.env', 'WHO=1'), await p.deployed(), p.write('.env', '')
    ),
    says: /was set at the last deploy/,
    remedy: (p, text) => p.write('.env', /with (\S+) there/.exec(text)[1]),
  },
  emptiedValue: {
    async provoke(p) {
      p.set('a', { environment: { TSCLUSTER_HOST: 'value' } });
      await p.deployed();
      p.set('a', { environment: { TSCLUSTER_HOST: '' } });
    },
    says: /although the shell sets it/,
    remedy: (p, text) => p.set('a', { environment: parse(/write "(.*?)"/.exec(text)[1]) }),
  },
  postStart: {
    provoke: (p) => p.set('b', { post_start: [{ command: 'seed' }] }),
    says: /post_start is not supported.*Remove this key/,
    remedy: (p) => p.set('b', { post_start: undefined }),
  },
  seccompFile: {
    provoke: (p) => p.set('b', { security_opt: ['seccomp=profile.json'] }),
    says: /without that profile/,
    remedy: (p, text) => p.set('b', { security_opt: [/or write (\S+)/.exec(text)[1]] }),
  },
  noImage: {
    provoke: (p) => p.set('b', { image: undefined, build: '.' }),
    says: /has no image yet/,
    outside: "--build needs a builder on the user's machine: test/integration/slow/own-images.test.ts runs it",
    remedy: (p) => p.set('b', { image: 'x' }),
  },
  missingBuild: {
    provoke(p) {
      // These managers store no images. test/integration/slow/own-images.test.ts pushes a real one.
      p.shell.pushedImages.push({ digest: 'sha256:1', names: ['app/b:1'], neededBy: [] });
      p.set('b', { image: 'app/b:2', build: '.' });
    },
    says: /only builds with other tags/,
    remedy: (p, text) => p.set('b', { image: /write (\S+)/.exec(text)[1] }),
  },
  openNetwork: {
    provoke: (p) => void (p.file.networks = { default: { internal: true } }),
    says: /exists without "internal"/,
    remedy: (p, text) => Object.assign(p.file.networks.default, parse(/give it "(.*?)"/.exec(text)[1])),
  },
  noNetwork: {
    provoke: (p) => (p.set('a', { networks: ['proxy'] }), (p.file.networks = { proxy: { external: true } })),
    says: /could not be found/,
    remedy: runCommand,
  },
  'volume-anonymous': {
    provoke: (p) => p.set('a', { volumes: ['/d'], deploy: { replicas: 2 } }),
    says: /keeps no anonymous volume/,
    remedy: writeKey('a', /or write (x-sticky: false)/),
  },
  'left-behind': {
    provoke(p) {
      for (const name of ['d/sample', 'd/own', '.gitignore']) p.write(name, 'own');
      p.git('add d');
      p.mounts('./d:/d:ro');
    },
    says: /which git ignores/,
    remedy: (p, text) => p.file.services.a.volumes.push(/its own: "(.*?)"/.exec(text)[1]),
  },
  'source-code': {
    provoke: (p) => (p.write('d/main', 'text'), p.git('add d'), p.set('a', { build: 'd', volumes: ['./d:/d'] })),
    says: /writes to it fail. Add :ro/,
    remedy: (p) => p.mounts('./d:/d:ro'),
  },
  'files-appeared': {
    provoke: async (p) => (p.mounts('./Caddyfile:/c'), await p.deployed(), p.write('Caddyfile', 'text')),
    says: /are not uploaded/,
    remedy: async (p, text) => (
      writeMount(p, text), expect((await p.attempt(/--leave-volume \S+/.exec(text)[0])).code).toBe(0)
    ),
  },
  'stays-bound': {
    async provoke(p) {
      for (const { volumes } of p.world.agents) volumes.paths.add('/srv/app/d');
      p.mounts('/srv/app/d:/d');
      await p.deployed();
      p.mounts('./d:/d');
    },
    says: /stays bound/,
    remedy: (p, text) => (writeMount(p, text), expect(p.file.services.a.volumes[0].source).toBe('/srv/app/d')),
  },
  submodule: {
    provoke: (p) => (addSubmodule(p), p.git('submodule deinit --force theme')),
    says: /submodule theme, which is not checked out/,
    remedy: checkOut,
  },
  'has-backup': {
    async provoke(p) {
      await p.save();
      await p.shell.ok('service rm app_db');
      await p.until('it has ended', () => p.at(p.data) === undefined);
      await p.world.pass(3_000);
      for (const host of p.world.agents) p.world.files.destroyed(p.data, host);
      await p.shell.ok(`volume rm ${p.data}`);
    },
    says: /the repository has a backup/,
    remedy: (p, text) => (
      p.world.files.giveUp(p.data, { text: p.repository.archives(p.data)[0].text }), runCommand(p, text)
    ),
  },
  'missing-path': { provoke: (p) => p.mounts('/srv/d:/d'), says: /is on no node/ },
  'own-name': {
    provoke: (p) => p.set('a', { hostname: 'b', healthcheck: { test: 'wget http://a/' } }),
    says: /health check calls "a"/,
    remedy: (p, text) => p.set('a', { healthcheck: { test: `wget http://${/write (\S+) in place/.exec(text)[1]}/` } }),
  },
  'docker-socket': {
    provoke: (p) => p.mounts('/var/run/docker.sock:/s'),
    says: /Docker's socket/,
    remedy(p, text) {
      const [, source, target, constraint] = /mount (\S+) at (\S+) instead, with the constraint (\S+)/.exec(text);
      p.set('a', { volumes: [`${source}:${target}`], deploy: { placement: { constraints: [constraint] } } });
    },
  },
  'no-node': {
    provoke: (p) => p.set('a', { deploy: { replicas: 7, placement: { max_replicas_per_node: 1 } } }),
    says: /will wait for a node/,
    remedy: (p, text) => Object.assign(p.file.services.a.deploy, parse(/write deploy: (\{.*?\})/.exec(text)[1])),
  },
  'no-address': {
    provoke(p) {
      p.set('a', { networks: ['n'], deploy: { replicas: 5 } });
      p.file.networks = { n: { ipam: { config: [{ subnet: '10.9.0.0/29' }] } } };
    },
    says: /has 5 addresses.*run fewer tasks/,
    remedy: (p) => p.set('a', { deploy: { replicas: 2 } }),
  },
};

test('every refusal and every foreseen failure has a row', () => {
  const failures = Object.keys(noticeRules).filter((kind) => noticeRules[kind].level === 'failure');
  expect(Object.keys(rows)).toEqual(expect.arrayContaining([...Object.keys(refusals), ...failures]));
});

test.each(Object.entries(rows))('the remedy for %s works', async (kind, { provoke, says, remedy = writeMount }) => {
  const project = await Project.make();
  await provoke(project);
  const { stderr } = await project.attempt('--dry-run');
  const message = stderr.split(/^(?=\S)/m).find((one) => says.test(one)) ?? expect.fail(stderr);
  const marks = { note: /^(in |compose.yaml)/, warning: /^WARNING/, failure: /^WILL FAIL/ };
  expect(message).toMatch(kind in refusals ? /^Error/ : marks[noticeRules[kind]?.level ?? 'note']);
  await remedy(project, message);
  const notices = await project.deployed();
  expect(notices).not.toMatch(says);
  expect(notices).not.toMatch(/WILL FAIL/);
  // The simulator fails if that container sees anything but the last write.
  await project.until('the database has its data', () => project.at(project.data));
  expect(project.world.files.hostsWith(project.data).map(({ name }) => name)).toContain(project.at(project.data));
});

test('a new RabbitMQ gets a hostname without a warning, and keeps it until the file has another', async () => {
  const project = await Project.make();
  const hostnames = [];
  for (const keys of [{ volumes: ['./queue:/var/lib/rabbitmq'] }, { image: 'y' }, { hostname: 'own' }]) {
    project.set('queue', keys);
    expect(await project.deployed()).not.toContain('hostname');
    hostnames.push(project.spec('queue').TaskTemplate.ContainerSpec.Hostname);
  }
  expect(hostnames).toEqual(['queue', 'queue', 'own']);
});

test('an update says at once that a replica fits nowhere, its way on works, and a rollback needs none', async () => {
  const project = await Project.make();
  const { shell } = project;
  const Constraints = ['node.hostname!=a4', 'node.role==worker'];
  const policy = { monitor: '100ms' };
  const placement = { max_replicas_per_node: 1, constraints: Constraints };
  project.set('a', { deploy: { replicas: 3, placement, update_config: policy, rollback_config: policy } });
  await project.deployed();
  await shell.ok('service update --env-add A=1 app_a');
  await project.powerOff(['a1', 'a2'].find((name) => name !== project.nodeOf('db')));
  expect(await shell.ok('service rollback app_a')).toContain('rollback: complete, but 1 task cannot start');
  const { stderr } = await shell.run('service update --timeout 5s --env-add A=2 app_a');
  await runCommand(project, /the update waits for a task that fits no node.*/.exec(stderr)?.[0] ?? expect.fail(stderr));
  await project.until('it ends', () => project.view.serviceByName('app_a').updateStatus?.state === 'completed');
  expect(project.spec('a').Mode).toEqual({ Replicated: { Replicas: 2 } });
});
