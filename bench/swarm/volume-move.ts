/** A volume moves between two hosts that do not lead. */
import { spawn } from 'node:child_process';
import { mkdtempSync, readFileSync } from 'node:fs';
import { running } from '../../test/e2e/cluster.ts';
import { type Host, must, until } from '../../test/e2e/hosts.ts';
import { measureWork, peakMb } from '../processes.ts';
import { withRestingFiles } from '../resting-files.ts';
import type { Ground } from './subject.ts';

/** A file for the task to write. */
const fill = 'cd "$1"; head -c 20MB /dev/urandom > busy; sync -f .';
/** The longest gap between these lines is the time that the task was down. */
const ticks =
  'while :; do read -r up _ < /proc/uptime; echo $up >> /data/ticks; echo $up 1<> /data/busy; sleep 0.02; done';

/** On two cores, 10 GB can take longer than the five minutes that other commands get. */
const moveLimitMs = 30 * 60_000;

const dataOf = ({ dir }: Host) => `${dir}/data/worker/volumes/big/_data`;
const inside = ({ namespace }: Host) => `--net=/run/netns/${namespace}`;

/** 1 GB, beside rsync alone between the same hosts. */
export async function volumeMove(ground: Ground): Promise<Record<string, number>> {
  if (ground.orchestrator === 'swarm') return {};
  const { moveMs, cpuMs, aloneMs } = await timeMove(ground, { restingMb: 980, withRsync: true });
  return {
    move: moveMs,
    'move rsync': aloneMs,
    'move cpu': cpuMs,
    'move memory': Math.max(...ground.hosts.hosts.map(({ pid }) => peakMb(pid))),
    'move ratio': (100 * moveMs) / aloneMs,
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
): Promise<Readonly<Record<'moveMs' | 'cpuMs' | 'aloneMs' | 'downMs', number>>> {
  const [source, target] = hosts.hosts.filter((host) => host !== leader);
  if (source === undefined || target === undefined) throw new Error('a move needs two hosts that do not lead');
  const here = `node.hostname==${source.name}`;
  const flags = `--name big --init --constraint ${here} --mount source=big,target=/data`.split(' ');
  await leader.ok(['service', 'create', ...flags, image, 'sh', '-c', ticks]);
  await leader.ok(['service', 'update', '--constraint-rm', here, 'big']);
  await must('sh', ['-ec', fill, 'sh', dataOf(source)]);
  const move = async () => {
    const moved = await leader.cli(['volume', 'move', 'big', target.name], '', moveLimitMs);
    if (moved.code !== 0) throw new Error(`the move failed: ${moved.stderr}`);
  };
  const files = { mb: restingMb, fileSize: '10MB' };
  const pids = hosts.hosts.map(({ pid }) => pid);
  const { aloneMs, earlier, ms, cpuMs } = await withRestingFiles(files, dataOf(source), async () => {
    const rsyncMs = withRsync ? await rsyncAlone(source, target) : 0;
    await must('sync', ['-f', target.dir]); // the move does not pay for the removal of rsync's copy
    const tickCount = ticksOn(source).length;
    return { aloneMs: rsyncMs, earlier: tickCount, ...(await measureWork(pids, move)) };
  });
  await until('the task runs', async () => (await running(leader, 'big')).find(({ node }) => node === target.name));
  await until('it ticks', async () => ticksOn(target)[ticksOn(source).length]);
  const times = ticksOn(target).slice(earlier);
  const downMs = Math.max(...times.map((time, at) => time - (times[at - 1] ?? time)));
  await leader.ok(['service', 'rm', 'big']);
  await until('the volume is removed', () => leader.ok(['volume', 'rm', 'big']));
  return { moveMs: ms, cpuMs, aloneMs, downMs };
}

function ticksOn(host: Host): readonly number[] {
  const lines = readFileSync(`${dataOf(host)}/ticks`, 'utf8').trim();
  return lines.split('\n').map((seconds) => Number(seconds) * 1000);
}

/** One pass over ssh, until the files are on disk. */
async function rsyncAlone(source: Host, target: Host): Promise<number> {
  const folder = mkdtempSync(`${target.dir}/rsync-`);
  const key = `${folder}/key`;
  await must('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
  const sshd = `mount -t tmpfs tmpfs /run; mkdir /run/sshd
exec /usr/sbin/sshd -D -f /dev/null -h ${key} -o AuthorizedKeysFile=${key}.pub -o StrictModes=no \
  -o AuthenticationMethods=publickey`;
  const server = spawn('nsenter', [inside(source), 'unshare', '--mount', 'sh', '-ec', sshd], { stdio: 'ignore' });
  const ssh = `ssh -F none -i ${key} -o StrictHostKeyChecking=accept-new -o UserKnownHostsFile=${folder}/known`;
  const rsync = [inside(target), 'rsync', '--rsh', ssh, `${source.address}:${dataOf(source)}/`];
  try {
    await until('sshd listens', () => must('nsenter', rsync));
    const began = performance.now();
    await must('nsenter', [...rsync, '-aHAXS', '--numeric-ids', `${folder}/copy`]);
    await must('sync', ['-f', folder]);
    return performance.now() - began;
  } finally {
    server.kill();
    await must('rm', ['-rf', folder]);
  }
}
