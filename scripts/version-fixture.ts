/**
 * `version-fixture.ts COMMIT` runs that release on three test hosts. It keeps the files of one host
 * and the API's answers, for `test/releases/versions.test.ts`. Needs root. A fourth host is a cluster
 * of its own, which leaves its stacks in a second file. The last release also replaces
 * `messages.json`, a sample of each message, since no other release shares a cluster with the next.
 */
import { isUtf8 } from 'node:buffer';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { gzipSync } from 'node:zlib';
import { execute, type Host, Hosts, projectDir, until } from '../test/e2e/hosts.ts';
import { serveLocalImages } from '../test/e2e/images.ts';
import { buildPrevious, commitOf, isBefore, lastRelease, releases } from '../test/e2e/previous-version.ts';
import { busyboxImage, pushImage } from '../test/fixtures/images.ts';

const commit = releases.find((one) => one.startsWith(process.argv[2] ?? '?'));
if (commit === undefined) throw new Error(`name one of the releases in test/e2e/previous-version.ts`);
const shortCommit = commit.slice(0, 7);
const hosts = await Hosts.up({ prefix: 'tsfix', network: '10.187.0', count: 4 });
const [n1, n2, n3] = [hosts.host(1), hosts.host(2), hosts.host(3)];
const program = await buildPrevious(hosts.dir, commit);
const root = dirname(dirname(program));
const [recorder, recording, fullDisk] = [join(root, 'record.js'), join(root, 'messages'), join(root, 'full')];
/** A bind's source. One below `/tmp` would not count as data. */
const uploads = mkdtempSync('/srv/tsfix-');

/** Runs in each daemon. It notes what the release sends, and makes it take snapshots early. */
const recorderText = `
import { appendFileSync, existsSync, promises } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { managerMethods } from './dist/rpc/services.js';
for (const [name, method] of Object.entries(managerMethods))
  for (const side of ['request', 'response']) {
    const serialize = method[side + 'Serialize'];
    method[side + 'Serialize'] = (document) => {
      appendFileSync(${JSON.stringify(recording)}, JSON.stringify([name + ' ' + side, document]) + '\\n');
      return serialize(document);
    };
  }
const { statfs } = promises;
if (existsSync(${JSON.stringify(fullDisk)})) promises.statfs = async (path) => ({ ...(await statfs(path)), bavail: 0 });
syncBuiltinESMExports();
const raft = await import('./dist/manager/raft/member.js').catch(() => import('./dist/manager/raft/manager.js'));
const member = raft.RaftMember ?? raft.RaftManager;
const { open } = member;
member.open = (options) => open.call(member, { ...options, snapshotEveryEntries: 40 });
`;

const isLater = commit !== commitOf['9e4b1e2'];
/** Since 0.6.0, a service stores its hold and its rotations. */
const storesHolds = !isBefore(commit, '0.6.0');
/** Since 0.9.0, a cluster keeps anonymous volumes, the homes of binds and the histories of stacks. */
const keepsData = !isBefore(commit, '0.9.0');
const flags = isLater ? ['--api-addr', '0.0.0.0:2376'] : [];
const start = (host: Host) =>
  host.startEngine(process.execPath, ['--import', recorder, program, 'daemon', ...host.daemonFlags, ...flags]);

/** The release's own command line. */
async function cli(host: Host, line: string, input = ''): Promise<string> {
  const env = { TSCLUSTER_HOST: `unix://${host.socket}`, HOME: root };
  const { code, stdout, stderr } = await execute(process.execPath, [program, ...line.split(' ')], { input, env });
  if (code !== 0) throw new Error(`${line}: ${stderr.split('\n')[0]}`);
  return stdout.trim();
}

async function api(host: Host, path: string): Promise<unknown> {
  return JSON.parse((await execute('curl', ['-s', '--unix-socket', host.socket, `http://localhost${path}`])).stdout);
}

const shows = (line: string, pattern: RegExp) =>
  until(`${line} shows ${pattern}`, async () => pattern.test(await n1.ok(line.split(' '))) || undefined);

/** Commands go to a follower, which passes them on as calls. */
async function fill(): Promise<void> {
  await cli(n1, 'init');
  await cli(n1, 'update --node-grace 5m');
  await cli(n2, `join --token ${await cli(n1, 'join-token manager -q')} ${n1.address}:2377`);
  await cli(n3, `join --token ${await cli(n1, 'join-token worker -q')} ${n2.address}:2377`);
  await cli(n2, 'secret create password -', 's3cret');
  await cli(n2, 'config create settings -', 'a=1');
  await cli(n2, 'network create shop');
  await cli(n2, 'node update --label-add disk=ssd n1');
  const create = 'service create -q --stop-grace-period 1s --name';
  const uses = '--network shop --secret password --config settings --mount source=data,target=/data';
  await cli(n2, `${create} web --mode global -p 8080:80 ${uses} nginx`);
  await cli(n2, `${create} job --mode global-job busybox seq 3`);
  await cli(n2, `${create} evicted --constraint node.labels.disk==ssd busybox sleep 9999`);
  await cli(n2, 'node update --label-rm disk n1');
  await shows('service ps evicted', /Rejected/);
  await cli(n2, 'service update -d --label-add tier=front web');
  await cli(n2, 'service logs job');
  await cli(n2, 'node promote n3');
  await shows('node ls', /n3.*Reachable/);
  await cli(n2, 'node demote n3');
  await shows('node ls --format {{.Hostname}}:{{.ManagerStatus}}.', /n3:\./);
}

/** Deploys a service that has a secret as a variable, and writes into an anonymous volume and a bind. */
async function deployWriter(host: Host): Promise<void> {
  const app = {
    image: 'busybox',
    command: ['sh', '-c', 'echo rows | tee /data/file /uploads/file; sleep 9999'],
    volumes: ['/data', `${uploads}:/uploads`],
    secrets: [{ source: 'url', 'x-env': 'DATABASE_URL' }],
    stop_grace_period: '0s',
    deploy: { update_config: { monitor: '1s' } },
  };
  await cli(host, 'secret create url -', 'postgres://db');
  await cli(
    host,
    'stack deploy -c - kept',
    JSON.stringify({ services: { app }, secrets: { url: { external: true } } }),
  );
  const listKept = () => cli(host, 'volume ls --format {{.KeptFor}}');
  await until('a kept volume', async () => (await listKept()).includes('kept_app') || undefined);
}

/** Keeps a manager whose failed migration holds a running and a stopped service, after a rotation. */
async function holdRelease(host: Host): Promise<void> {
  const describeStack = (release: number, migration: string) => {
    const common = { image: 'busybox', environment: { RELEASE: release }, stop_grace_period: '0s' };
    const dependant = {
      ...common,
      command: 'sleep 9999',
      secrets: ['token'],
      depends_on: { migrate: { condition: 'service_completed_successfully' } },
      deploy: { update_config: { monitor: '1s' } },
    };
    const migrate = { ...common, command: migration, restart: 'no', deploy: { mode: 'replicated-job' } };
    const services = { migrate, api: dependant, worker: dependant };
    return JSON.stringify({ services, secrets: { token: { external: true } } });
  };
  await host.startEngine(process.execPath, [program, 'daemon', ...host.daemonFlags]);
  await cli(host, 'init');
  if (keepsData) await deployWriter(host);
  await cli(host, 'secret create token -', 'old');
  await cli(host, 'stack deploy --wait -c - held', describeStack(1, 'true'));
  await cli(host, 'secret update token -', 'new');
  await cli(host, 'service stop held_worker');
  await cli(host, 'stack deploy --detach -c - held', describeStack(2, 'false'));
  await until('its failure', async () => (await cli(host, 'service ps held_migrate')).includes('Failed') || undefined);
  await host.stop();
  writeFixture(`${shortCommit}-held`, { commit, files: pickManagerFiles(host) });
}

/** Sends the messages that `fill` has not. Most of the later ones fail in the first release. */
async function useTheRest(): Promise<void> {
  await cli(n2, 'service create -q --name once --mode global-job busybox:other true');
  await cli(n2, 'service rm once');
  const stack = 'services: {a: {image: busybox, deploy: {replicas: 0}}}';
  const lines = [
    ...['stack deploy -d -c - stack', 'service update --dry-run --replicas 1 stack_a', 'service scale -d stack_a=0'],
    ...['service rollback -d stack_a', 'stack rm stack', 'secret create s -', 'secret rm s', 'config create c -'],
    ...['config rm c', 'volume create shared', 'volume create gone', 'volume ls', 'volume rm gone', 'image ls'],
    ...['access create laptop', 'access create gone', 'access rm gone', 'exec web.n3 true', 'top web.n3'],
    ...['stats --no-stream', 'ca --rotate -q', 'node readmit n3'],
  ];
  for (const line of lines) await cli(n2, line, stack).catch((error: unknown) => console.error(String(error)));
  const curl = (path: string, ...args: string[]) =>
    execute('curl', ['-s', '-m', '3', '--unix-socket', n2.socket, ...args, `http://localhost${path}`]);
  const post = (path: string, body: string) => curl(path, '-H', 'Content-Type: application/json', '-d', body);
  await curl('/services/web/logs?stdout=1&follow=1');
  await curl('/tscluster/usage');
  await post('/tscluster/containers/web.n3/forward?port=80', '{}');
  const exec = await post('/containers/web.n3/exec', '{"Cmd":["sleep","9"],"Tty":true,"AttachStdout":true}');
  const path = `/exec/${/"Id":"(\w+)"/.exec(exec.stdout)?.[1]}`;
  await Promise.all([post(`${path}/start`, '{"Tty":true}'), post(`${path}/resize?h=10&w=10`, '{}')]);
  // With a full disk, a node offers its unused images.
  await n3.stop();
  writeFileSync(fullDisk, '');
  await start(n3);
  rmSync(fullDisk);
  await shows('node ls', /n3 +Ready/);
  await cli(n2, 'image prune -af').catch(() => {});
}

/** By path. Short text stays readable, anything else is gzip in base64. */
function filesOf(host: Host): Record<string, string | { gzip: string }> {
  const dataDir = join(host.dir, 'data');
  const files = readdirSync(dataDir, { recursive: true, withFileTypes: true }).filter(
    (entry) => entry.isFile() && entry.parentPath !== join(dataDir, 'spare'),
  );
  return Object.fromEntries(
    files.map(({ parentPath, name }) => {
      const bytes = readFileSync(join(parentPath, name));
      const isText = isUtf8(bytes) && !bytes.includes(0) && bytes.length < 16_000;
      const content = isText ? bytes.toString() : { gzip: gzipSync(bytes).toString('base64') };
      return [relative(dataDir, join(parentPath, name)), content];
    }),
  );
}

/** By call and direction: the longest message of each kind, which has the most fields. */
function messages(): Record<string, object[]> {
  const longest = new Map<string, string>();
  for (const line of readFileSync(recording, 'utf8').trimEnd().split('\n')) {
    const [way, { kind, method, message, request, token }] = JSON.parse(line);
    const key = [way, kind, method, message?.kind, request?.kind, token === ''].join();
    if (line.length > (longest.get(key)?.length ?? 0)) longest.set(key, line);
  }
  const byWay: Record<string, object[]> = {};
  for (const line of [...longest.values()].sort()) {
    const [way, document] = JSON.parse(line);
    byWay[way] = [...(byWay[way] ?? []), document];
  }
  return byWay;
}

async function lockedManager(): Promise<object> {
  await start(n1);
  await cli(n1, 'update --autolock');
  const key = await cli(n1, 'unlock-key -q');
  const isLocked = () => readFileSync(join(n1.dir, 'data/identity.json'), 'utf8').includes('"sealed"');
  await until('a sealed identity', async () => isLocked() || undefined);
  await n1.stop();
  return { key, files: pickManagerFiles(n1) };
}

function pickManagerFiles(host: Host): ReturnType<typeof filesOf> {
  return Object.fromEntries(Object.entries(filesOf(host)).filter(([path]) => /^(raft|identity)/.test(path)));
}

function writeFixture(fileName: string, fixture: object): void {
  const path = join(projectDir, `test/fixtures/versions/${fileName}.json`);
  writeFileSync(path, `${JSON.stringify(fixture, undefined, 1)}\n`);
}

try {
  process.chdir(root); // `access create` writes a file
  writeFileSync(recorder, recorderText);
  await serveLocalImages(hosts);
  await pushImage(hosts.mirrors[0] ?? '', 'library/busybox:other', await busyboxImage());
  await Promise.all([n1, n2, n3].map(start));
  await Promise.all([fill(), storesHolds && holdRelease(hosts.host(4))]);
  await useTheRest();
  await cli(n2, 'node rm --force n3');
  await until('n3 knows', async () => n3.logTail().includes('removed') || undefined);
  const answers: Record<string, unknown> = {};
  for (const path of ['/swarm', '/nodes', '/services', '/tasks', '/secrets', '/configs', '/networks'])
    answers[path] = await api(n1, path);
  const backupFile = join(hosts.dir, 'backup');
  if (isLater) await cli(n1, `backup ${backupFile}`);
  await n1.stop();
  const files = filesOf(n1);
  const later = isLater && { backup: readFileSync(backupFile, 'base64'), locked: await lockedManager() };
  await cli(n2, 'leave --force').catch(() => {});
  writeFixture(shortCommit, { commit, files, answers, ...later });
  if (commit === lastRelease) writeFixture('messages', { commit, messages: messages() });
} finally {
  rmSync(uploads, { recursive: true });
  await hosts.down();
}
process.exit(0);
