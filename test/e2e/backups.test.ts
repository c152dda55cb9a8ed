/**
 * Scheduled backups on real hosts: three managers, and a worker with the data. The tests build on
 * each other. `npm run test:all` adds further faults, and runs each restic on each storage.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { createClient } from '../../src/client/index.ts';
import { findProgram } from '../../src/worker/system/programs.ts';
import { pushImage } from '../fixtures/images.ts';
import { postgresImage } from '../fixtures/postgres.ts';
import { lacksDebian13 } from '../support/debian13.ts';
import { lacksMinio } from '../support/minio.ts';
import { isAll } from '../support/tier.ts';
import { BackupSite, password, pushTo, type Setup } from './backup-site.ts';
import { beCalm, beQuick, formCluster, leaderOf, nodeTable, postponeBackups, running, taskTable } from './cluster.ts';
import { execute, type Host, must, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

const setups = (['Debian 13', 'this system'] as const)
  .flatMap((restic) => (['S3', 'a local folder'] as const).map((storage): Setup => ({ restic, storage })))
  .slice(0, isAll ? undefined : 1);
const lacksFor = ({ restic, storage }: Setup) =>
  ['restic', 'pg_ctlcluster'].some((name) => findProgram(name) === undefined) ||
  (restic === 'Debian 13' && lacksDebian13()) ||
  (storage === 'S3' && lacksMinio());

let site: BackupSite;
/** The manager that gets the commands. */
let asked: Host;
/** The rows that were acknowledged before the last complete run. */
let savedRows = 0;

const host = (index: number) => site.hosts.host(index);
const cli = (line: string) => asked.cli(line.split(' '));
const ok = (line: string) => asked.ok(line.split(' '));
const eventually = <T>(read: () => T) => expect.poll(read, { interval: 300 });
const failure = (text: string | RegExp) => ({ code: 1, stderr: expect.stringMatching(text) });
const sql = async (text: string) => (await asked.ok(['exec', 'db.1', 'psql', '-U', 'postgres', '-Atc', text])).trim();
const rows = async () => Number(await sql('select count(*) from rows'));
const folder = (on: Host, name: string) => join(on.dir, 'data/worker/volumes', name);
const ticks = () => readFileSync(folder(host(4), 'first/_data/ticks')).length;
const expectTicks = () => eventually(ticks).toBeGreaterThan(ticks());
const runIds = async () => (await ok('backups ls -q')).split('\n').filter(Boolean);
const waitOf = async (service: string) => (await taskTable(asked, service, ['desired-state=running']))[0]?.error;
const nodeOf = async (service: string) => (await running(asked, service))[0]?.node;
const statusOf = async (name: string) => (await nodeTable(asked)).find(({ hostname }) => hostname === name)?.status;

function ask<T>(question: (client: ReturnType<typeof createClient>) => Promise<T>): Promise<T> {
  const client = createClient({ socketPath: asked.socket });
  return question(client).finally(() => client.close());
}

async function problems() {
  const all = await ask((client) => client.problems());
  // The length of a pause depends on the machine.
  const own = all.filter(({ check, code }) => check === 'backups' && code !== 'backup-pause-long');
  return Object.fromEntries(own.map(({ code, text }) => [code, text]));
}

async function save() {
  const before = await rows();
  const output = await ok('backups run');
  savedRows = before;
  return output;
}

function create(name: string, flags: string, script: string) {
  const line = `service create --name ${name} --stop-grace-period 1s --update-monitor 1s ${flags} busybox sh -c`;
  return asked.ok([...line.split(' '), script]);
}

const whilePaused = `if grep -qs -e FROZEN -e 'frozen 1' /sys/fs/cgroup/freezer/bak-n4/*/freezer.state /sys/fs/cgroup/bak-n4/*/cgroup.events; then hold; fi`;
const steps = {
  pause: () => site.hook('rsync', whilePaused),
  upload: () => site.hook('tar', '[ $host != n4 ] || { $real "$@" | { head -c 4000000; hold; cat; }; exit; }'),
  manifest: () => site.hook('restic', 'case "$*" in *cluster.tar*) hold; esac'),
  async prune() {
    const cluster = (await ok('info --format {{.Swarm.Cluster.ID}}')).trim();
    await site.byHand(`echo cut | restic backup --stdin --host tscluster-${cluster} --tag tscluster=1,run=cut`);
    site.hook('restic', 'case "$*" in *forget*) hold; esac');
  },
};

async function begin(setup: Setup) {
  site = await BackupSite.up(setup);
  await serveLocalImages(site.hosts);
  for (const index of [1, 2, 3, 4]) await site.start(host(index));
  await formCluster(site.hosts, 3, 4);
  asked = host(1);
  await asked.ok(beCalm);
  await pushTo(asked, (registry) => pushImage(registry, 'own/db:1', postgresImage()));
  await asked.ok(['secret', 'create', 'word', '-'], 'open sesame');
  for (const name of ['n2', 'n3', 'n4']) await ok(`node update --availability pause ${name}`);
  await create('files', '--secret word --mount source=files,target=/files', 'date +%s >> /files/starts; sleep 1d');
  await ok('node update --availability pause n1');
  await ok('node update --availability active n4');
  const twoVolumes = '--mount source=first,target=/first --mount source=second,target=/second';
  await Promise.all([
    ok('service create --name db --update-monitor 1s --mount source=data,target=/var/lib/postgresql/data own/db:1'),
    create('pair', twoVolumes, 'while sleep 0.02; do echo >> /first/ticks; echo >> /second/ticks; done'),
  ]);
  for (const name of ['n1', 'n2', 'n3']) await ok(`node update --availability active ${name}`);
  await until('the database answers', () => sql('create table rows (n serial)'));
  const writer = 'while echo "insert into rows default values;"; do sleep 0.05; done | psql -qU postgres';
  await asked.ok(['exec', '-d', 'db.1', 'sh', '-c', writer]);
}

for (const setup of setups)
  describe.skipIf(lacksFor(setup))(`restic of ${setup.restic} on ${setup.storage}`, () => {
    beforeAll(() => begin(setup));
    afterEach(() => site.unhook());
    afterAll(() => site?.down());

    describe('settings', () => settings(setup));
    describe('a run', runs);
    describe('a run that meets a fault', () => faults(setup));
    describe('a restore', restores);
  });

function settings({ storage }: Setup) {
  test('a wrong address or password fails at update, and changes nothing', async () => {
    expect(await problems()).toEqual({ 'no-backups': expect.stringContaining('data, files, first') });
    const address = storage === 'S3' ? `s3:http://${site.hosts.outside}:9000/no..bucket` : '/no/such/folder';
    await ok(`secret create nowhere ${site.envFile({ RESTIC_REPOSITORY: address })}`);
    expect(await cli('update --backup-to nowhere')).toMatchObject(failure('cannot open the repository: restic: '));
    expect(await cli('backups run')).toMatchObject(failure('no repository is set'));
    await asked.ok(postponeBackups);
    await ok(`secret create offsite ${site.envFile()}`);
    const made = { code: 0, stderr: expect.stringMatching(/^Note: .*a new, empty one was made/m) };
    expect(await cli('update --backup-to offsite --backup-keep 7d,8w')).toMatchObject(made);
    const stray = await cli(`secret update offsite ${site.envFile({ B2_ACCOUNT_ID: 'unused' })}`);
    expect(stray).toMatchObject({ code: 0, stderr: expect.stringContaining('does not read B2_ACCOUNT_ID') });
    const wrong = site.envFile({ RESTIC_PASSWORD: 'another-password' });
    await ok(`secret create wrong ${wrong}`);
    expect(await cli('update --backup-to wrong')).toMatchObject(failure('wrong password'));
    expect(await cli(`secret update offsite ${wrong}`)).toMatchObject(failure('wrong password'));
    expect(await cli('secret rm offsite')).toMatchObject(failure('--backup-to'));
    expect(await cli('service create -d --secret offsite busybox')).toMatchObject(failure('only managers may have it'));
    expect(await problems()).toEqual({});
  });

  if (storage === 'a local folder')
    test('a folder that one manager does not share is refused', async () => {
      site.hook('restic', '[ $host != n2 ] || RESTIC_REPOSITORY=$RESTIC_REPOSITORY-of-n2');
      await ok(`secret create apart ${site.envFile()}`);
      expect(await cli('update --backup-to apart')).toMatchObject(failure(/mount the same folder.* n2: restic: /));
      await site.byHand('restic -r $RESTIC_REPOSITORY-of-n2 init');
      expect(await cli('update --backup-to apart')).toMatchObject(failure('n2: it has another repository there'));
    });

  if (isAll)
    test('what no backup covers is a problem, unless its volume says so', async () => {
      const mounts =
        '--mount source=shared,target=/a --mount source=cache,target=/b,volume-label=tscluster.backup=false';
      await create(
        'many',
        `-d --replicas 2 --replicas-max-per-node 1 ${mounts} --mount type=bind,source=/srv,target=/c`,
        'sleep 1d',
      );
      expect(await problems()).toEqual({
        'not-backed-up': expect.stringMatching(/many writes to the volume "shared" \(it is no task's own volume[^"]*$/),
        'mount-not-backed-up': expect.stringContaining("the host's /srv"),
      });
      expect((await cli('backups ls')).stderr).toContain('"shared"');
      await ok('service rm many');
    });
}

function runs() {
  test('saves under writes, reports each pause, and is read back whole', async () => {
    await site.byHand('echo foreign | restic backup --stdin --host laptop');
    const output = await save();
    for (const volume of ['data', 'files', 'first', 'second'])
      expect(output).toMatch(new RegExp(`saved ${volume} from node n\\d: .*, paused for \\d`));
    expect(output).toContain('saved 1 pushed image');
    expect(await ok('backups ls')).toMatch(/complete +4 /);
    expect(await ok('backups check')).toMatch(/is whole/);
    expect(await ok('volume ls')).toMatch(/LAST BACKUP\n[^]* data .* db\.1 +.* ago\n/);
  });

  test('begins by its schedule, and the writers rest while their files are copied', async () => {
    const before = await runIds();
    steps.pause();
    await asked.ok(['update', '--backup-schedule', '* * * * *']);
    await site.untilHeld();
    // No further run may begin among the later tests.
    await asked.ok(postponeBackups);
    site.unhook();
    await eventually(async () => (await runIds()).length).toBe(before.length + 1);
    const run = (await ask((client) => client.backups.list())).at(-1);
    // It prunes after it is listed, and only the leader's log tells when that is over.
    const logs = () => [1, 2, 3].map((index) => host(index).logTail(1_000)).join('\n');
    await eventually(logs).toMatch(new RegExp(`a backup has ended.*${run?.ID}`));
    expect(run?.Failed).toBe(0);
    const paused = run?.Volumes.filter(({ PausedMs }) => PausedMs > 0).map(({ Name }) => Name);
    expect(paused?.toSorted()).toEqual(['data', 'files', 'first', 'second']);
    await expectTicks();
  });

  test('restic and tar alone recover volumes, and those of a task are of one moment', async () => {
    const recover = (name: string) =>
      `mkdir ${name}; restic dump --path /volume-${name}.tar latest /volume-${name}.tar | tar -xC ${name}; wc -c < ${name}/ticks`;
    const { stdout, stderr } = await site.byHand(`${recover('first')}; ${recover('second')}`);
    const [first, second] = stdout.split('\n').map(Number);
    expect(first, stderr).toBeGreaterThan(0);
    expect([first, first - 1]).toContain(second);
  });

  test('a repository that stalls pauses nothing, and no worker, log, event or command has its keys', async () => {
    site.hook('restic', 'case "$*" in *volume-first*) hold; esac');
    const run = cli('backups run');
    await site.untilHeld();
    await expectTicks();
    expect(await cli('backups run')).toMatchObject(failure('a backup is under way'));
    const secrets = [password, site.env['AWS_SECRET_ACCESS_KEY'] ?? password];
    const logs = [1, 2, 3].map((index) => join(host(index).dir, 'daemon.log'));
    const commands = readdirSync('/proc').flatMap((pid) => (/^\d+$/.test(pid) ? `/proc/${pid}/cmdline` : []));
    const places = [host(4).dir, ...logs, ...commands, `/proc/${host(4).pid}/environ`];
    const found = await execute('grep', ['-rlsF', '-D', 'skip', '-f', '-', ...places], { input: secrets.join('\n') });
    expect(found.stdout).toBe('');
    site.unhook();
    expect((await run).code).toBe(0);
    expect(await ok('events --since 1h --until 0s')).not.toContain(password);
  });

  if (isAll)
    test('a pause over the limit ends, and fails only its volumes', async () => {
      await ok('update --backup-pause 3s');
      steps.pause();
      const result = await cli('backups run');
      expect(result).toMatchObject(failure(/cannot save first.* limit of 3s.*--backup-pause/));
      expect(result.stdout).toContain('saved files');
      await expectTicks();
      expect(await problems()).toEqual({ 'backup-failed': expect.stringContaining('limit of 3s') });
      expect(await cli('backups check')).toMatchObject(failure('could not save 3 volumes'));
      await asked.ok(['update', '--backup-pause', '']);
    });
}

const kills = [['upload', 'leader']] as const;
const furtherKills = [
  ['pause', 'node'],
  ['manifest', 'restic'],
  ['pause', 'leader'],
  ['upload', 'node'],
  ['upload', 'restic'],
  ['manifest', 'leader'],
  ['prune', 'leader'],
  ['prune', 'restic'],
] as const;

/** Only what a killed restic leaves behind depends on its version and on the storage. */
function listKills(setup: Setup) {
  if (setup !== setups[0]) return [['upload', 'restic']] as const;
  return isAll ? [...kills, ...furtherKills] : kills;
}

function faults(setup: Setup) {
  test.each(listKills(setup))('at the %s, the %s is killed', async (step, victim) => {
    const leader = await leaderOf(site.hosts, asked);
    asked = host((leader.index % 3) + 1);
    const before = await ok('backups ls -q data');
    await steps[step]();
    const run = cli('backups run');
    await site.untilHeld();
    const daemon = { node: host(4), leader, restic: undefined }[victim];
    if (daemon === undefined) process.kill(site.resticPid(), 'SIGKILL');
    else await daemon.stop('SIGKILL');
    // Its programs outlive a daemon. A held one would go on for as long as the hook is there.
    if (victim !== 'leader') site.unhook();
    if (daemon !== undefined) await site.start(daemon);
    const { code, stderr } = await run;
    site.unhook();
    if (step === 'prune' && victim === 'restic') expect(stderr).toContain('old backups were not removed');
    // A node that returns gets a second try.
    else expect(code, stderr).toBe(victim === 'node' ? 0 : 1);
    await expectTicks();
    await eventually(async () => (await execute('ls', ['-A', folder(host(4), '.imports')])).stdout).toBe('');
    await eventually(() => statusOf('n4')).toBe('Ready');
    // After an election the store says so before the node has found the new leader.
    await eventually(() => sql('select 1').catch(String)).toBe('1');
    if (step !== 'prune' && victim !== 'node') await eventually(() => ok('backups ls -q data')).toBe(before);
    expect(await save()).toContain('is complete');
  });

  test('no cut snapshot stays, and that of another program does', async () => {
    const snapshots = JSON.parse((await site.byHand('restic snapshots --json')).stdout);
    const runsOf = (all) => new Set(all.flatMap(({ tags = [] }) => tags.filter((tag) => tag.startsWith('run='))));
    expect(runsOf(snapshots)).toEqual(new Set((await runIds()).map((id) => `run=${id}`)));
    expect(snapshots.filter(({ hostname }) => hostname === 'laptop')).toHaveLength(1);
    expect(await site.byHand('restic unlock; restic check')).toMatchObject({ code: 0 });
  });

  if (isAll && setup === setups[0])
    test('a full disk fails the volumes that do not fit, and no task', async () => {
      const drafts = folder(host(4), '.imports');
      mkdirSync(drafts, { recursive: true });
      await must('mount', ['-t', 'tmpfs', '-o', 'size=8M', 'small', drafts]);
      const result = await cli('backups run').finally(() => must('umount', ['-l', drafts]));
      expect(result).toMatchObject(failure('cannot save data on node n4: its disk is too full'));
      expect(result.stdout).toMatch(/saved files[^]*saved first|saved first[^]*saved files/);
      await eventually(rows).toBeGreaterThan(await rows());
    });

  if (isAll)
    test('a dead repository is a problem, and pauses no task', async () => {
      const { RESTIC_REPOSITORY: path } = site.env;
      site.hook('rsync', 'hold');
      if (site.s3 === undefined) renameSync(path, `${path}-away`);
      site.s3?.signal('SIGSTOP');
      const result = await cli('backups run');
      site.s3?.signal('SIGCONT');
      if (site.s3 === undefined) renameSync(`${path}-away`, path);
      expect(result).toMatchObject(failure('restic: '));
      expect(await problems()).toEqual({ 'backup-failed': expect.stringContaining('restic: ') });
      site.unhook();
      await save();
      expect(await problems()).toEqual({});
    });
}

function restores() {
  test('over live files asks, and keeps them as an old copy', async () => {
    const starts = () => ok('exec files.1 cat /files/starts');
    const before = await starts();
    await asked.ok(['exec', 'files.1', 'sh', '-c', 'echo mistake > /files/starts']);
    expect(await cli('volume restore files')).toMatchObject(failure(/node n1 has the files.* stops files.1 .*--force/));
    expect(await ok('volume restore --all')).toContain('skipped files: node n1 has it');
    expect(await starts()).toBe('mistake\n');
    expect(await ok('volume restore --force files')).toContain('stay as an old copy');
    expect(await starts()).toMatch(new RegExp(`^${before}\\d*\\n$`));
    const old = readdirSync(folder(host(1), '')).find((name) => name.startsWith('files.old-')) ?? '';
    expect(readFileSync(folder(host(1), `${old}/_data/starts`), 'utf8')).toBe('mistake\n');
  });

  test('brings a database back from a dead host, with the rows from before the run', async () => {
    await asked.ok(beQuick);
    await host(4).powerOff();
    await eventually(() => statusOf('n4')).toBe('Down');
    await asked.ok(beCalm);
    const offer = /to restore its backup from .* ago: tscluster volume restore data; to start it empty/;
    await eventually(async () => (await cli('service explain db')).stdout).toMatch(offer);
    expect(await ok('volume restore data --node n2')).toMatch(/^restoring data on node n2: backup \w+ from .* ago/);
    expect(await until('the database answers', rows)).toBeGreaterThanOrEqual(savedRows);
    expect(await nodeOf('db')).toBe('n2');
  });

  test('the copy of a host that returns does not become the real one', async () => {
    await sql('create table later ()');
    await site.start(host(4), () => host(4).powerOn());
    await eventually(() => nodeOf('pair')).toBe('n4');
    await ok('service restart db');
    expect(await nodeOf('db')).toBe('n2');
    expect(await until('the database answers', () => sql('select count(*) from later'))).toBe('0');
    await save();
  });

  if (isAll)
    test('after node rm a task waits for its backup, until its owner says otherwise', async () => {
      await create('scratch', '--constraint node.hostname==n4 --mount source=scratch,target=/s', 'sleep 1d');
      await save();
      await host(4).powerOff();
      const { stderr } = await cli('node rm --force n4');
      expect(stderr).toMatch(
        /pair\.1 loses its volume "first" with node n4, and waits; if host n4 .*; to restore its backup/,
      );
      await ok('service update -d --constraint-rm node.hostname==n4 scratch');
      for (const service of ['pair', 'scratch'])
        await eventually(() => waitOf(service)).toMatch(
          /which no node has; if host n4 .*; to restore its backup from .* ago/,
        );
      await ok('task move --without-data scratch.1');
      const output = await ok('volume restore --all');
      // Skipped volumes come in no order. Of the others, the one that was saved last is first.
      for (const skipped of ['skipped data: node n2 has it', 'skipped scratch']) expect(output).toContain(skipped);
      expect(output).toMatch(/restored second[^]*restored first/);
      const [first, second] = (await ok('exec pair.1 stat -c %s /first/ticks /second/ticks')).split('\n').map(Number);
      expect(Math.min(first, second)).toBeGreaterThan(100);
    });

  test('a rehearsal beside the cluster starts a service on its backup, and only reads the repository', async () => {
    const spare = host(7);
    const [starts, nodes] = [await ok('exec files.1 cat /files/starts'), await ok('node ls -q')];
    const calls = join(spare.dir, 'restic-calls');
    site.hook('restic', `[ $host != n7 ] || echo "$*" >> ${calls}`);
    await site.start(spare);
    const warning = expect.stringMatching(/this is a rehearsal .* can reach whatever they open/);
    const begun = await spare.cli(['restore', '--from', site.envFile(), '--rehearse']);
    expect(begun).toMatchObject({ code: 0, stdout: expect.stringContaining('1 pushed image'), stderr: warning });
    for (const args of [['info'], ['service', 'ls']])
      expect(await spare.cli(args)).toMatchObject({ stdout: expect.not.stringContaining('rehears'), stderr: warning });
    await spare.ok(['volume', 'restore', 'files']);
    await spare.ok(['service', 'start', 'files']);
    const rehearsed = () => spare.ok(['exec', 'files.1', 'cat', '/files/starts']);
    await eventually(rehearsed).toMatch(new RegExp(`^${starts}\\d+\\n$`));
    expect(await spare.cli(['backups', 'resume'])).toMatchObject(failure('is a rehearsal'));
    for (const call of readFileSync(calls, 'utf8').trim().split('\n')) expect(call).toContain('--no-lock');
    expect([await ok('exec files.1 cat /files/starts'), await ok('node ls -q')]).toEqual([starts, nodes]);
    await spare.powerOff();
  });

  test('restic.env alone brings back a cluster that has burnt, which then saves nothing until it is told to', async () => {
    // The restored cluster waits this long for the old nodes, and never less than half a minute.
    await ok('update --node-grace 30s');
    await save();
    const [starts, ids] = [await ok('exec files.1 cat /files/starts'), await runIds()];
    const burnt = site.hosts.hosts.filter(({ alive }) => alive);
    for (const one of burnt) await one.powerOff();
    for (const index of [5, 6]) await site.start(host(index));
    asked = host(5);
    const wrong = site.envFile({ RESTIC_PASSWORD: 'another-password' });
    expect(await cli(`restore --from ${wrong}`)).toMatchObject(failure('wrong password'));
    const output = await ok(`restore --from ${site.envFile()}`);
    expect(output).toMatch(new RegExp(`as of backup ${ids[0]}[^]*restored 1 pushed image[^]*backups resume`));
    await host(6).ok(['join', '--token', (await ok('join-token worker -q')).trim(), `${asked.address}:2377`]);
    await asked.ok(beQuick);
    for (const { name } of burnt) await eventually(() => statusOf(name)).toBe('Down');
    await asked.ok(beCalm);
    for (const index of [5, 6]) expect(existsSync(folder(host(index), 'data'))).toBe(false);
    await ok('volume restore --all');
    expect(await until('the database answers', rows)).toBeGreaterThanOrEqual(savedRows);
    expect(await ok('exec files.1 cat /files/starts /run/secrets/word')).toMatch(
      new RegExp(`^${starts}\\d*\\nopen sesame$`),
    );
    expect(await cli('backups run')).toMatchObject(failure('tscluster backups resume'));
    expect([await problems(), await runIds()]).toEqual([{ 'backups-held': expect.any(String) }, ids]);
    await ok('backups resume');
    expect(await save()).toContain('is complete');
    expect(await problems()).toEqual({});
  });
}
