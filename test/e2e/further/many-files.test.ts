/**
 * A volume of many files on the leader of three busy managers, which keep Raft's usual timeouts.
 * Only `npm run test:all` runs it, because the files take minutes.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { envText } from '../backup-site.ts';
import { beCalm, createWeb, formCluster, leaderOf, page, postponeBackups } from '../cluster.ts';
import { type Host, Hosts, must, until } from '../hosts.ts';
import { serveLocalImages } from '../images.ts';

const fileCount = 300_000;
/**
 * Half of the files lie in one folder, and the others in a hundred. Only those that end in 00 have
 * their path as text, because some disks take milliseconds to free a block.
 */
const makeFiles = `chdir $ARGV[0] or die; mkdir $_ for 0..99;
for (1..${fileCount}) { my $path = $_ % 2 ? "f$_" : $_ / 2 % 100 . "/f$_"; open(my $file, '>', $path) or die; print $file "./$path\\n" if /00$/ }`;
const stepLimitMs = 1_800_000;

let hosts: Hosts;
let leader: Host;

const shell = (script: string): Promise<string> =>
  must('bash', ['-eo', 'pipefail', '-c', `cd ${hosts.dir}; set -a; . ./restic.env; ${script}`]);
const countElections = (): number =>
  hosts.hosts.flatMap(({ dir }) => readFileSync(join(dir, 'daemon.log'), 'utf8').match(/leading/g) ?? []).length;
const readPeakMegabytes = (): number =>
  Math.round(Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${leader.pid}/status`, 'utf8'))?.[1]) / 1024);

/** Runs `work` while each manager takes writes and visitors, none of which may fail. Prints the figures. */
async function underWrites(what: string, work: () => Promise<unknown>): Promise<void> {
  const [began, elections] = [performance.now(), countElections()];
  const writes = { count: 0, longestMs: 0, failures: [] as string[], isOver: false };
  const write = async (host: Host): Promise<void> => {
    while (!writes.isOver) {
      const at = performance.now();
      const { code, stderr } = await host.cli(['config', 'create', `${what}-${writes.count++}`, '-'], 'text');
      if (code !== 0) writes.failures.push(stderr);
      writes.longestMs = Math.max(writes.longestMs, Math.round(performance.now() - at));
      if ((await page(host.address, 8080)) === undefined) writes.failures.push(`no page from ${host.name}`);
      await new Promise((resolve) => setTimeout(resolve, 200));
    }
  };
  const writers = hosts.hosts.map(write);
  await work().finally(() => (writes.isOver = true));
  await Promise.all(writers);
  const seconds = ((performance.now() - began) / 1000).toFixed(1);
  console.log(
    `${what}: ${seconds} s; ${writes.count} writes, the longest ${writes.longestMs} ms; the leader's peak is ${readPeakMegabytes()} MB`,
  );
  expect({ what, failures: writes.failures, elections: countElections() }).toEqual({ what, failures: [], elections });
}

async function runLong(line: string): Promise<void> {
  const { code, stderr } = await leader.cli(line.split(' '), '', stepLimitMs);
  expect(code, stderr).toBe(0);
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'many', network: '10.203.132', count: 3 });
  await serveLocalImages(hosts);
  await formCluster(hosts, 3);
  const env = { RESTIC_REPOSITORY: join(hosts.dir, 'repository'), RESTIC_PASSWORD: 'the-password' };
  writeFileSync(join(hosts.dir, 'restic.env'), envText(env));
  const first = hosts.host(1);
  for (const args of [beCalm, postponeBackups, createWeb]) await first.ok(args);
  leader = await leaderOf(hosts, first);
});
afterAll(() => hosts?.down());

test('is backed up, exported and removed with no election', async () => {
  await leader.ok(['secret', 'create', 'offsite', join(hosts.dir, 'restic.env')]);
  await leader.ok(['update', '--backup-to', 'offsite', '--backup-pause', '10m']);
  const flags = `--name mail --stop-grace-period 1s --constraint node.hostname==${leader.name} --mount source=mail,target=/mail`;
  await leader.ok(`service create ${flags} busybox sleep 1d`.split(' '));
  const volumes = join(leader.dir, 'data/worker/volumes');
  await must('perl', ['-e', makeFiles, join(volumes, 'mail/_data')]);
  await shell(`(cd ${volumes}/mail/_data; find . -type f) | sort > files`);
  expect(await shell('wc -l < files')).toBe(`${fileCount}\n`);
  expect(countElections()).toBeGreaterThan(0);

  for (const { address } of hosts.hosts) await until('the site answers', () => page(address, 8080));
  await underWrites('backup', () => runLong('backups run'));
  await underWrites('export', () => runLong(`volume export mail -o ${hosts.dir}/export.tar`));
  await leader.ok(['service', 'rm', 'mail']);
  await until('no task has the volume', async () =>
    (await leader.ok('volume ls -q --filter dangling=true'.split(' '))).includes('mail') ? true : undefined,
  );
  await underWrites('removal', async () => {
    await runLong('volume rm mail');
    const listLeft = () => readdirSync(volumes).flatMap((name) => readdirSync(join(volumes, name)));
    await expect.poll(listLeft, { interval: 200, timeout: stepLimitMs }).toEqual([]);
  });
  await runLong('backups run');

  await shell('restic --no-cache dump --path /volume-mail.tar latest /volume-mail.tar > backup.tar');
  for (const archive of ['backup.tar', 'export.tar']) {
    await shell(`tar -tf ${archive} | grep -v '/$' | sort | cmp - files`);
    await shell(`tar -xOf ${archive} | sort | cmp - <(grep '00$' files)`);
  }
});
