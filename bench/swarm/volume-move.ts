/** A volume moves between two hosts that do not lead. */
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { settleMs } from '../../src/worker/storage/changed-files.ts';
import { running } from '../../test/e2e/cluster.ts';
import { type Host, must, until } from '../../test/e2e/hosts.ts';
import type { Ground } from './subject.ts';

/** Files of 10 MB at rest, and one of 20 MB for the task to write. */
const fill = `cd "$1"; for n in $(seq $2); do head -c 10MB /dev/urandom > $n; done
head -c 20MB /dev/urandom > busy; sync -f .`;
/** The longest gap between these lines is the time that the task was down. */
const ticks =
  'while :; do read -r up _ < /proc/uptime; echo $up >> /data/ticks; echo $up 1<> /data/busy; sleep 0.02; done';

const dataOf = ({ dir }: Host) => `${dir}/data/worker/volumes/big/_data`;
const inside = ({ namespace }: Host) => `--net=/run/netns/${namespace}`;

/** 1 GB, beside rsync alone between the same hosts. */
export async function volumeMove(ground: Ground): Promise<Record<string, number>> {
  if (ground.orchestrator === 'swarm') return {};
  const { moveMs, aloneMs, downMs } = await timeMove(ground, { restingMb: 980, withRsync: true });
  return {
    move: moveMs,
    'move rsync': aloneMs,
    'move down': downMs,
    'move ratio': (100 * moveMs) / aloneMs,
    'move down ratio': (100 * downMs) / moveMs,
  };
}

export async function moveDowntime(ground: Ground): Promise<Record<string, number>> {
  if (ground.orchestrator === 'swarm') return {};
  const { downMs: busy } = await timeMove(ground, { restingMb: 0, withRsync: false });
  const { downMs: resting } = await timeMove(ground, { restingMb: 10_000, withRsync: false });
  return { 'down busy': busy, 'down resting': resting, 'down ratio': (100 * resting) / busy };
}

async function timeMove(
  { leader, hosts, image }: Ground,
  { restingMb, withRsync }: { readonly restingMb: number; readonly withRsync: boolean },
): Promise<Readonly<Record<'moveMs' | 'aloneMs' | 'downMs', number>>> {
  const [source, target] = hosts.hosts.filter((host) => host !== leader);
  if (source === undefined || target === undefined) throw new Error('a move needs two hosts that do not lead');
  const here = `node.hostname==${source.name}`;
  const flags = `--name big --init --constraint ${here} --mount source=big,target=/data`.split(' ');
  await leader.ok(['service', 'create', ...flags, image, 'sh', '-c', ticks]);
  await leader.ok(['service', 'update', '--constraint-rm', here, 'big']);
  await must('sh', ['-ec', fill, 'sh', dataOf(source), String(restingMb / 10)]);
  if (restingMb > 0) await pause(settleMs);
  const aloneMs = withRsync ? await rsyncAlone(source, target) : 0;
  const earlier = ticksOn(source).length;
  const began = performance.now();
  await leader.ok(['volume', 'move', 'big', target.name]);
  const moveMs = performance.now() - began;
  await until('the task runs', async () => (await running(leader, 'big')).find(({ node }) => node === target.name));
  await until('it ticks', async () => ticksOn(target)[ticksOn(source).length]);
  const times = ticksOn(target).slice(earlier);
  const downMs = Math.max(...times.map((time, at) => time - (times[at - 1] ?? time)));
  await leader.ok(['service', 'rm', 'big']);
  await until('the volume is removed', () => leader.ok(['volume', 'rm', 'big']));
  return { moveMs, aloneMs, downMs };
}

function ticksOn(host: Host): readonly number[] {
  const lines = readFileSync(`${dataOf(host)}/ticks`, 'utf8').trim();
  return lines.split('\n').map((seconds) => Number(seconds) * 1000);
}

/** One pass over plain TCP, until the files are on disk. */
async function rsyncAlone(source: Host, target: Host): Promise<number> {
  const [config, copy, url] = [`${source.dir}/rsyncd.conf`, `${target.dir}/copy`, `rsync://${source.address}/big/`];
  writeFileSync(config, `reverse lookup = no\nlog file = /dev/null\n[big]\nuid = 0\npath = ${dataOf(source)}\n`);
  const server = spawn('nsenter', [inside(source), 'rsync', '--daemon', '--no-detach', `--config=${config}`], {
    stdio: 'ignore',
  });
  try {
    await until('rsync listens', () => must('nsenter', [inside(target), 'rsync', url]));
    const began = performance.now();
    await must('nsenter', [inside(target), 'rsync', '-aHAXS', '--numeric-ids', url, copy]);
    await must('sync', ['-f', copy]);
    return performance.now() - began;
  } finally {
    server.kill();
    await must('rm', ['-rf', copy]);
  }
}
