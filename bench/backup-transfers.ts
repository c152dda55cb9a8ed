/**
 * Backups and a restore of one volume beside restic alone, on real hosts with a repository in a
 * local folder.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { settleMs } from '../src/worker/storage/changed-files.ts';
import { beCalm, formCluster } from '../test/e2e/cluster.ts';
import { Hosts, must, until } from '../test/e2e/hosts.ts';
import { serveLocalImages } from '../test/e2e/images.ts';
import { residentMb } from './processes.ts';

/** Random files, which restic can neither compress nor skip. */
const fill = 'cd "$1"; head -c "$2" /dev/urandom | split -a 6 -b "$3"; sync -f .';

interface Measured {
  readonly seconds: number;
  /** The most resident memory of each daemon meanwhile. */
  readonly mb: readonly number[];
}

async function measure({ hosts }: Hosts, step: () => Promise<unknown>): Promise<Measured> {
  const mb = [0, 0];
  const sample = () => hosts.forEach(({ pid }, at) => (mb[at] = Math.max(mb[at] ?? 0, residentMb(pid))));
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

async function compare(hosts: Hosts, gb: number, fileSize: string): Promise<void> {
  const data = join(hosts.host(2).dir, 'data/worker/volumes/big/_data');
  const work = join(hosts.dir, 'work');
  const ok = (line: string) => hosts.host(1).ok(line.split(' '));
  const ours = (line: string) => measure(hosts, () => ok(line));
  const alone = (...args: string[]) =>
    must('env', ['RESTIC_PASSWORD=alone', 'restic', '--no-cache', '-r', join(work, 'alone'), ...args]);
  const stored = async () => Number.parseInt(await must('du', ['-sb', join(work, 'ours')]), 10);
  mkdirSync(work);
  writeFileSync(join(work, 'env'), `RESTIC_REPOSITORY=${join(work, 'ours')}\nRESTIC_PASSWORD=ours\n`);
  await ok(`secret create offsite ${join(work, 'env')}`);
  await ok('update --backup-to offsite --backup-pause 1h');
  await alone('init');
  await ok(
    'service create --name big --init --constraint node.role==worker --mount source=big,target=/data busybox sleep 1d',
  );
  await must('sh', ['-ec', fill, 'sh', data, String(Math.round(gb * 1e9)), fileSize]);
  await pause(settleMs);
  report(`first backup of ${gb} GB`, await ours('backups run'), await measure(hosts, () => alone('backup', data)));
  const first = await stored();
  await ok('backups run');
  const added = (await stored()) - first;
  console.log(`a second run stores ${Math.round(added / 1e3)} kB, or ${((100 * added) / first).toFixed(3)} %`);
  await ok('service rm big');
  await until('the volume is removed', () => ok('volume rm big'));
  // As ours, until the files are on the disk.
  const restoreAlone = () =>
    alone('restore', 'latest', '--target', join(work, 'copy')).then(() => must('sync', ['-f', work]));
  report(`restore of ${gb} GB`, await ours('volume restore --node n2 big'), await measure(hosts, restoreAlone));
}

export async function transfers(gb: number, fileSize: string): Promise<void> {
  const hosts = await Hosts.up({ prefix: 'tsbbk', network: '10.96.53', count: 2 });
  try {
    await serveLocalImages(hosts);
    await formCluster(hosts, 1);
    await hosts.host(1).ok(beCalm);
    console.log(`files of ${fileSize}, ${(await must('restic', ['version'])).trim()}`);
    await compare(hosts, gb, fileSize);
  } finally {
    await hosts.down();
  }
}
