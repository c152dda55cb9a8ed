/** A volume of 1 GB moves between two hosts that do not lead, beside rsync alone between them. */
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { running } from '../../test/e2e/cluster.ts';
import { type Host, must, until } from '../../test/e2e/hosts.ts';
import type { Ground } from './subject.ts';

const fill = 'cd "$1" && for n in $(seq 100); do head -c 10000000 /dev/urandom > $n; done && sync -f .';
/** The longest gap between these lines is the time that the task was down. */
const ticks = 'while :; do read -r up _ < /proc/uptime; echo $up >> /data/ticks; sleep 0.02; done';

const dataOf = ({ dir }: Host) => `${dir}/data/worker/volumes/big/_data`;
const inside = ({ namespace }: Host) => `--net=/run/netns/${namespace}`;

export async function volumeMove({ orchestrator, leader, hosts, image }: Ground): Promise<Record<string, number>> {
  const [source, target] = hosts.hosts.filter((host) => host !== leader);
  if (orchestrator === 'swarm' || source === undefined || target === undefined) return {};
  const here = `node.hostname==${source.name}`;
  const flags = `--name big --init --constraint ${here} --mount source=big,target=/data`.split(' ');
  await leader.ok(['service', 'create', ...flags, image, 'sh', '-c', ticks]);
  await leader.ok(['service', 'update', '--constraint-rm', here, 'big']);
  await must('sh', ['-c', fill, 'sh', dataOf(source)]);
  const aloneMs = await rsyncAlone(source, target);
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
  return {
    move: moveMs,
    'move rsync': aloneMs,
    'move down': downMs,
    'move ratio': (100 * moveMs) / aloneMs,
    'move down ratio': (100 * downMs) / moveMs,
  };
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
