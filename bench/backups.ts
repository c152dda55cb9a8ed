/**
 * Times a backup and a restore of one volume beside restic alone, on real hosts with a repository in
 * a local folder. The arguments are sizes in GB. Needs root, a build and 10 GB of disk.
 */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { loadavg } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { settleMs } from '../src/worker/storage/changed-files.ts';
import { beCalm, formCluster } from '../test/e2e/cluster.ts';
import { Hosts, must, until } from '../test/e2e/hosts.ts';
import { serveLocalImages } from '../test/e2e/images.ts';
import { residentMb } from './processes.ts';

const hosts = await Hosts.up({ prefix: 'tsbbk', network: '10.96.53', count: 2 });
const [leader, worker] = [hosts.host(1), hosts.host(2)];
const data = join(worker.dir, 'data/worker/volumes/big/_data');
const work = join(hosts.dir, 'work');
const ok = (line: string) => leader.ok(line.split(' '));
const alone = (...args: string[]) =>
  must('env', ['RESTIC_PASSWORD=alone', 'restic', '--no-cache', '-r', join(work, 'alone'), ...args]);

/** Random files of 10 MB, which restic can neither compress nor skip. */
const fill = 'cd "$1"; for n in $(seq $2); do head -c 10MB /dev/urandom > file$n; done; sync -f .';
/** As long as the file `busy` exists, it changes a byte in each of the others. */
const writer = 'cd /data; while sleep 0.2; do [ ! -e busy ] || for file in file*; do echo 1<> $file; done; done';

interface Measured {
  readonly seconds: number;
  /** The most resident memory of each daemon meanwhile. */
  readonly mb: readonly number[];
}

async function measure(step: () => Promise<unknown>): Promise<Measured> {
  const mb = [0, 0];
  const sample = () => hosts.hosts.forEach(({ pid }, at) => (mb[at] = Math.max(mb[at] ?? 0, residentMb(pid))));
  const timer = setInterval(sample, 100);
  const began = performance.now();
  await step().finally(() => clearInterval(timer));
  return { seconds: (performance.now() - began) / 1000, mb };
}

function report(what: string, ours: Measured, theirs: Measured): void {
  const [seconds, ratio] = [ours.seconds.toFixed(1), (ours.seconds / theirs.seconds).toFixed(2)];
  const memory = `leader ${ours.mb[0]?.toFixed(0)} MB, worker ${ours.mb[1]?.toFixed(0)} MB`;
  console.log(`${what}: ${seconds} s, restic alone ${theirs.seconds.toFixed(1)} s, ratio ${ratio}; ${memory}`);
}

async function lastPause(): Promise<string> {
  return (await ok('backups ls big --format {{.Pause}}')).split('\n')[0] ?? '';
}

async function round(gb: number): Promise<void> {
  mkdirSync(work);
  writeFileSync(join(work, 'env'), `RESTIC_REPOSITORY=${join(work, 'ours')}\nRESTIC_PASSWORD=ours\n`);
  await ok(`secret create offsite-${gb} ${join(work, 'env')}`);
  await ok(`update --backup-to offsite-${gb} --backup-pause 1h`);
  await alone('init');
  const flags = '--name big --init --constraint node.role==worker --mount source=big,target=/data';
  await leader.ok(['service', 'create', ...flags.split(' '), 'busybox', 'sh', '-c', writer]);
  await must('sh', ['-ec', fill, 'sh', data, String(gb * 100)]);
  await pause(settleMs);
  report(`${gb} GB, backup`, await measure(() => ok('backups run')), await measure(() => alone('backup', data)));
  const atRest = await lastPause();
  writeFileSync(join(data, 'busy'), '');
  await ok('backups run');
  console.log(`${gb} GB, pause: ${atRest} at rest, ${await lastPause()} if every file is written`);
  await ok('service rm big');
  await until('the volume is removed', () => ok('volume rm big'));
  // As ours, until the files are on the disk.
  const restoreAlone = () =>
    alone('restore', 'latest', '--target', join(work, 'copy')).then(() => must('sync', ['-f', work]));
  report(`${gb} GB, restore`, await measure(() => ok('volume restore --node n2 big')), await measure(restoreAlone));
  await ok('volume rm big');
  rmSync(work, { recursive: true });
}

try {
  await serveLocalImages(hosts);
  await formCluster(hosts, 1);
  await leader.ok(beCalm);
  console.log((await must('restic', ['version'])).trim());
  for (const gb of process.argv.length > 2 ? process.argv.slice(2).map(Number) : [0.5, 2]) await round(gb);
  console.log(`load average: ${loadavg()[0]?.toFixed(1)}`);
} finally {
  await hosts.down();
}
