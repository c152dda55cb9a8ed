/**
 * Backups and a restore of one volume beside restic alone, on real hosts with the packaged daemon
 * and a repository in a local folder.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beCalm, formCluster } from '../test/e2e/cluster.ts';
import { Hosts, must, until } from '../test/e2e/hosts.ts';
import { serveLocalImages } from '../test/e2e/images.ts';
import { measureWork, peakMb } from './processes.ts';
import { type RestingFiles, withRestingFiles } from './resting-files.ts';
import { packagedCommand } from './swarm/packaged.ts';
import { compare, type Figures, jsonLine, table } from './swarm/report.ts';

const fileSize = '10MB';

/** Case of the targets → figure, for each side. */
type Round = Readonly<Record<'ours' | 'alone', Readonly<Record<string, number>>>>;

export async function transfers(gb: number, roundCount: number): Promise<void> {
  const command = await packagedCommand();
  const rounds: Round[] = [];
  while (rounds.length < roundCount) rounds.push(await runRound(command, { mb: gb * 1000, fileSize }));
  const rows = compare(collectFigures(rounds, 'ours'), collectFigures(rounds, 'alone'));
  const peer = (await must('restic', ['version'])).split(' ', 2).join(' ');
  const title = `backups of ${gb} GB in files of ${fileSize}`;
  console.log(`${title}\n\n${table(rows, { ours: 'tscluster', peer })}\n`);
  for (const row of rows) console.log(jsonLine(row, peer, title));
}

function collectFigures(rounds: readonly Round[], side: keyof Round): Figures {
  const figures = new Map<string, readonly number[]>();
  for (const [name, value] of rounds.flatMap((round) => Object.entries(round[side])))
    figures.set(name, [...(figures.get(name) ?? []), value]);
  return figures;
}

/** Measures on a new cluster of a manager and a worker, whose daemons `command` starts. */
export async function runRound(command: readonly string[], files: RestingFiles): Promise<Round> {
  const [program = '', ...args] = command;
  const hosts = await Hosts.up({ prefix: 'tsbbk', network: '10.96.53', count: 2 });
  try {
    await serveLocalImages(hosts);
    for (const host of hosts.hosts) await host.startEngine(program, [...args, 'daemon', ...host.daemonFlags]);
    await formCluster(hosts, 1);
    await hosts.host(1).ok(beCalm);
    return await saveAndRestore(hosts, files);
  } finally {
    await hosts.down();
  }
}

async function saveAndRestore(hosts: Hosts, files: RestingFiles): Promise<Round> {
  const data = join(hosts.host(2).dir, 'data/worker/volumes/big/_data');
  const work = join(hosts.dir, 'work');
  const pids = hosts.hosts.map(({ pid }) => pid);
  const ok = (line: string) => hosts.host(1).ok(line.split(' '));
  const runAlone = (...args: string[]) =>
    must('env', ['RESTIC_PASSWORD=alone', 'restic', '--no-cache', '-r', join(work, 'alone'), ...args]);
  const sync = () => must('sync', ['-f', work]);
  // No step pays for the writes of the one before.
  const measure = (step: () => Promise<unknown>) => sync().then(() => measureWork(pids, step));
  const measureStored = async () => Number.parseInt(await must('du', ['-sb', join(work, 'ours')]), 10);
  mkdirSync(work);
  writeFileSync(join(work, 'env'), `RESTIC_REPOSITORY=${join(work, 'ours')}\nRESTIC_PASSWORD=ours\n`);
  await ok(`secret create offsite ${join(work, 'env')}`);
  await ok('update --backup-to offsite --backup-pause 1h');
  await runAlone('init');
  await ok(
    'service create --name big --init --constraint node.role==worker --mount source=big,target=/data busybox sleep 1d',
  );
  const saved = await withRestingFiles(files, data, async () => {
    const ours = await measure(() => ok('backups run'));
    const alone = await measure(() => runAlone('backup', data));
    const firstBytes = await measureStored();
    await ok('backups run');
    return { ours, alone, addedShare: (await measureStored()) / firstBytes - 1 };
  });
  await ok('service rm big');
  await until('the volume is removed', () => ok('volume rm big'));
  const restored = await measure(() => ok('volume restore --node n2 big'));
  // As ours, until the files are on the disk.
  const restoredAlone = await measure(() => runAlone('restore', 'latest', '--target', join(work, 'copy')).then(sync));
  return {
    ours: {
      backup: saved.ours.ms,
      'backup cpu': saved.ours.cpuMs,
      'backup unchanged': 100 * saved.addedShare,
      restore: restored.ms,
      'restore cpu': restored.cpuMs,
      'backup memory': Math.max(...pids.map(peakMb)),
    },
    alone: { backup: saved.alone.ms, restore: restoredAlone.ms },
  };
}
