/** `install` upgrades three Debian servers under load, and takes them back, with real packages, apt, systemd and sshd. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { pushImage } from '../../fixtures/images.ts';
import { postgresImage } from '../../fixtures/postgres.ts';
import { DebianHosts } from '../debian-hosts.ts';
import { findReleaseFolder, getDebPath, writeTreeFolder } from '../debs.ts';
import { Hosts, type Result, until } from '../hosts.ts';
import { serveLocalImages, serveWhoami } from '../images.ts';
import { laterLabel, makeLater } from '../later-version.ts';
import { commitOf, getVersion, lastRelease } from '../previous-version.ts';
import { askRoute, underLoad } from '../route-load.ts';

const lastVersion = getVersion(lastRelease);
/** This tree, as the release that follows the last one, and as the two after that. */
const [treeVersion, laterVersion, latestVersion] = [1, 2, 3].map(
  (step) => `0.${Number(lastVersion.split('.')[1]) + step}.0`,
);

const writer = `until psql -c "create table rows (n int)"; do sleep 1; done
  while n=$$((n + 1)); do psql -qc "insert into rows values ($$n)" && echo $$n || echo failed; sleep 0.5; done >/answers`;
const stack = (release = 1) => ({
  services: {
    db: {
      image: 'postgres:15',
      environment: { POSTGRES_PASSWORD_FILE: '/etc/hostname' },
      hostname: 'secret',
      volumes: ['rows:/var/lib/postgresql/data'],
    },
    writer: {
      image: 'postgres:15',
      'x-database': false,
      entrypoint: ['sh', '-c', writer],
      environment: { PGHOST: 'db', PGUSER: 'postgres', PGPASSWORD: 'secret' },
    },
    migrate: { image: 'busybox', command: ['echo', String(release)], deploy: { mode: 'replicated-job' } },
    web: { image: 'whoami', 'x-routes': ['shop.test:80,tls=internal'], deploy: { mode: 'global' } },
    mailer: {
      image: 'busybox',
      command: ['sleep', `${release}d`],
      stop_grace_period: '0s',
      depends_on: { migrate: { condition: 'service_completed_successfully' } },
    },
  },
  volumes: { rows: {} },
});

/** Three managers with a database, a service that writes to it, and a route. It ends with the test. */
class Shop {
  hosts: Hosts;
  debian: DebianHosts;
  /** The folder of this tree's package. */
  tree: string;

  /** Installs the package in `folder` as its release's manual says. By default that is this tree's. */
  async open(version = treeVersion, folder?: string): Promise<this> {
    const hosts = await Hosts.up({ prefix: 'tsiu', network: '10.205.61', count: 3 });
    const debian = new DebianHosts(hosts);
    Object.assign(this, { hosts, debian });
    onTestFinished(async ({ task }) => {
      if (task.result?.state === 'fail')
        for (const root of debian.roots) console.error((await root.run('journalctl -n 40 -u tscluster')).stdout);
      await debian.halt();
      await hosts.down();
    });
    await serveLocalImages(hosts);
    await serveWhoami(hosts);
    await pushImage(hosts.mirrors[0], 'library/postgres:15', postgresImage(0));
    this.tree = await writeTreeFolder(join(hosts.dir, 'tree'), treeVersion);
    await debian.boot();
    for (const at of [0, 1, 2]) await this.installByHand(at, folder ?? this.tree, version);
    const token = await this.ok('init --data-path plain >/dev/null; tscluster join-token -q manager');
    for (const root of debian.roots.slice(1)) await root.ok(`tscluster join --token ${token} ${hosts.host(1).address}`);
    await this.ok('update --node-grace 1m');
    await this.deploy(1);
    for (const { address } of hosts.hosts)
      await until('the route', async () => (await askRoute(address, 'shop.test')).startsWith('200') || undefined);
    await until('the first row', () => this.ok('exec shop_writer.1 grep -x 1 /answers'));
    return this;
  }

  ok(line: string): Promise<string> {
    return this.debian.roots[0].ok(`tscluster ${line}`);
  }

  async deploy(release: number): Promise<void> {
    await this.ok(`stack deploy --detach=false -c - shop <<'END'\n${JSON.stringify(stack(release))}\nEND`);
  }

  async installByHand(at: number, folder: string, version: string): Promise<void> {
    const apt = 'cat >/var/tmp/tscluster.deb; sudo apt-get install -qy --allow-downgrades /var/tmp/tscluster.deb';
    const result = await this.debian.laptop.run(`ssh admin@n${at + 1} '${apt}' <${getDebPath(folder, version)}`);
    expect(result.code, result.stdout + result.stderr).toBe(0);
  }

  install(flags: string, input = ''): Promise<Result> {
    return this.debian.laptop.run(`tscluster install ${flags} ${this.debian.urls}`, input);
  }

  /** Kills `install` once `isTime` holds. */
  async killInstall(flags: string, isTime: () => Promise<boolean>, input = ''): Promise<void> {
    const run = this.debian.laptop.run(`echo $$ >pid; tscluster install ${flags} ${this.debian.urls}`, input);
    let result: Result | undefined;
    void run.then((ended) => (result = ended));
    await until('the time to kill install', async () => result !== undefined || (await isTime()) || undefined);
    expect(result).toBeUndefined();
    process.kill(Number(readFileSync(join(this.hosts.dir, 'pid'), 'utf8')), 'SIGKILL');
    await run;
  }

  onAll(script: string): Promise<readonly string[]> {
    return Promise.all(this.debian.roots.map((root) => root.ok(script)));
  }

  listDaemons(): Promise<readonly string[]> {
    return this.onAll('systemctl show --property MainPID --value tscluster');
  }

  listBackups(): readonly string[] {
    return readdirSync(this.hosts.dir).filter((name) => name.endsWith('.backup'));
  }

  async expectNodes(version: string): Promise<void> {
    const list = () => this.ok(`node ls --format '{{.Hostname}} {{.Status}} {{.EngineVersion}} {{.ManagerStatus}}'`);
    const rows = this.hosts.hosts.map(({ name }) => `${name} Ready ${version} Reachable`);
    await expect.poll(async () => (await list()).replace('Leader', 'Reachable')).toBe(rows.join('\n'));
  }

  /** Runs `work` under load, and checks that no request has failed, no row is lost, and no container was replaced. */
  async expectUnharmed(work: () => Promise<void>): Promise<void> {
    const listContainers = () => this.onAll('ctr -n tscluster tasks ls | grep RUNNING | tr -s " " | sort');
    const before = await listContainers();
    const addresses = this.hosts.hosts.map(({ address }) => address);
    const load = await underLoad(addresses, 'shop.test', work, 10);
    expect(load.lost).toEqual([]);
    expect(load.sent).toBeGreaterThan(100);
    expect(await listContainers()).toEqual(before);
    const answers = (await this.ok('exec shop_writer.1 cat /answers')).split('\n');
    expect(answers).not.toContain('failed');
    const count = `psql -Atc 'select count(*) from rows where n <= ${answers.length}'`;
    expect(await this.ok(`exec shop_writer.1 ${count}`)).toBe(String(answers.length));
  }
}

/** The exit code is that of `doctor`, which may find a busy machine slow. */
function expectDone({ stdout, stderr }: Result): void {
  expect(stdout, stderr).toContain('Checked:');
}

const listTraces = `find /etc /usr /var/lib/tscluster-* /var/lib/dpkg /var/lib/apt /var/cache /var/tmp /tmp -type f -printf '%p %T@\\n' 2>/dev/null |
  sort | sha256sum; ls /var/lib /var/log`;

test.for([
  { name: '0.8.0', commit: commitOf['0.8.0'], isKilled: false },
  { name: '0.8.0', commit: commitOf['0.8.0'], isKilled: true },
  { name: 'the last release', commit: lastRelease, isKilled: false },
  { name: 'the last release', commit: lastRelease, isKilled: true },
])('one command upgrades from $name (killed half way: $isKilled)', async ({ commit, isKilled }) => {
  const folder = await findReleaseFolder(commit);
  const shop = await new Shop().open(getVersion(commit), folder);
  const isPaused = commit !== lastRelease;
  const flags = `--package ${shop.tree}`;

  if (!isKilled) {
    const describeHosts = () => Promise.all([shop.listDaemons(), shop.onAll(listTraces)]);
    const before = await describeHosts();
    const { code, stderr } = await shop.install(`${flags} --dry-run`);
    expect(stderr).toMatch(
      isPaused ? /changes and failover pause.*sections 0\.9\.0 to 0\.10\.0/s : /^(?!.*pause).*n3: would get/s,
    );
    expect(code).toBe(0);
    expect(await describeHosts()).toEqual(before);
  }

  await shop.expectUnharmed(async () => {
    const hasNewPackage = async () =>
      shop.debian.roots.some(({ folder }) =>
        readFileSync(join(folder, 'usr/lib/tscluster/package.json'), 'utf8').includes(`"${treeVersion}"`),
      );
    if (isKilled) await shop.killInstall(flags, hasNewPackage);
    const [first] = shop.listBackups();
    if (isKilled && isPaused) expect(await shop.listDaemons()).toEqual(['0', '0', '0']);
    const result = await shop.install(flags);
    expectDone(result);
    if (isKilled && isPaused) {
      expect(result.stderr).toContain(`Its backup file is ${join(shop.hosts.dir, first)}`);
      expect(shop.listBackups()).toEqual([first]);
    }
    await shop.expectNodes(treeVersion);
  });
  expect(await shop.onAll('ls /var/lib | grep ^tscluster')).toEqual(Array(3).fill('tscluster'));
  await shop.deploy(2);
  if (isPaused || isKilled) return;

  // After a deploy with a migration, the package of the last release takes the cluster back.
  await shop.expectUnharmed(async () => {
    for (const at of [0, 1, 2]) {
      await shop.installByHand(at, folder, lastVersion);
      const node = `node inspect n${at + 1} --format '{{.Status.State}} {{.Description.Engine.EngineVersion}}'`;
      await until('the node', () => shop.ok(`${node} | grep -Fx 'ready ${lastVersion}'`));
    }
    await shop.expectNodes(lastVersion);
  });
  await shop.deploy(3);
});

test('a later release that has stored an unknown kind goes back by --restore', async () => {
  const shop = await new Shop().open();
  const later = await writeTreeFolder(join(shop.hosts.dir, 'later'), laterVersion, makeLater);
  const unfit = await writeTreeFolder(join(shop.hosts.dir, 'unfit'), latestVersion);
  const listNodes = () => shop.ok(`node ls --format '{{.ID}} {{.Hostname}}'`);
  const listServices = () => shop.ok(`service ls --format '{{.Name}}'`);
  const before = await Promise.all([listNodes(), listServices()]);

  await shop.expectUnharmed(async () => {
    expectDone(await shop.install(`--package ${later}`));
    const [file] = shop.listBackups();
    await shop.ok(`service create -d --name extra --label ${laterLabel}=1 --replicas 0 busybox`);

    // A package whose program cannot open this state restarts no daemon.
    const daemons = await shop.listDaemons();
    const refused = await shop.install(`--package ${unfit}`);
    expect(refused.stderr).toMatch(/nothing was installed:\n.*could not open.*\n.*cannot read stored state/);
    expect([refused.code, await shop.listDaemons()]).toEqual([1, daemons]);

    const result = await shop.install(`--package ${shop.tree} --restore ${file}`);
    expectDone(result);
    expect(result.stderr).toMatch(/The cluster goes back to .*extra/s);
    await shop.expectNodes(treeVersion);
  });
  expect(await Promise.all([listNodes(), listServices()])).toEqual(before);
  await shop.deploy(2);
});
