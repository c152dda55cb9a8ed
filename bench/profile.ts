/**
 * `npm run bench:profile -- [CHECKOUT…]`: the processor time that three daemons spend on each of 30
 * new containers. Prints a column for each other checkout (built), then one for this. Needs root.
 */
import { existsSync } from 'node:fs';
import type { Profiler } from 'node:inspector';
import { basename, join, resolve } from 'node:path';
import { projectDir } from '../test/e2e/hosts.ts';
import { askProbe, probeFlags } from './probe.ts';
import { type CpuTime, cpuTime, sum } from './processes.ts';
import { markdown, median } from './report.ts';
import { clearHosts, type Ground, Subject } from './subject.ts';
import { createService, removeService, serviceSpec } from './tests.ts';

const replicas = 30;
const rounds = 5;

/** A sample counts for the innermost frame that one of these matches. */
const parts: Readonly<Record<string, RegExp>> = {
  'starting programs': /child_process|worker\/(run|shell)\./,
  gRPC: /grpc-js|http2|containerd\/channel|protobuf|\/gen\//,
  files: /node:(internal\/)?fs/,
  'garbage collection': /^\(garbage/,
  'raft-ts': /raft-ts/,
  store: /manager\/store/,
  'loops of the leader': /dist\/(manager|scheduler)/,
  agent: /dist\/worker/,
  'HTTP API (the bench polls it)': /fastify|node:_http|dist\/api/,
  'the rest of Node.js': /^\(root\)/,
};

/** Row → ms per container. The profiler costs time, so it runs in a round of its own. */
async function profile(ground: Ground, times: readonly CpuTime[]): Promise<ReadonlyMap<string, number>> {
  const { hosts } = ground.hosts;
  await Promise.all(hosts.map((host) => askProbe(host)));
  await createService(ground, serviceSpec(ground, 'profiled', replicas));
  const samples = (await Promise.all(hosts.map((host) => askProbe<Profiler.Profile>(host)))).flatMap(busySamples);
  await removeService(ground, 'profiled', replicas);
  const ms = (key: keyof CpuTime) => (median(times.map((time) => time[key])) ?? 0) / replicas;
  const share = (part: string) => samples.filter((one) => one === part).length / samples.length;
  return new Map([
    ['main thread', ms('mainThread')],
    ...Object.keys(parts).map((part) => [`… ${part}`, share(part) * ms('mainThread')] as const),
    ['other threads: compiler, collector, files', ms('otherThreads')],
    ['programs: ip, nsenter, sh', ms('programs')],
    ['in all', ms('mainThread') + ms('otherThreads') + ms('programs')],
  ]);
}

async function createOnce(ground: Ground, count: number): Promise<CpuTime> {
  const now = () => ground.hosts.hosts.map(({ pid }) => cpuTime(pid));
  const before = now();
  await createService(ground, serviceSpec(ground, 'timed', count));
  const after = now();
  await removeService(ground, 'timed', count);
  const used = (key: keyof CpuTime) => sum(after.map((time) => time[key])) - sum(before.map((time) => time[key]));
  return { mainThread: used('mainThread'), otherThreads: used('otherThreads'), programs: used('programs') };
}

/** The part of each sample in which the thread was not idle. */
function busySamples({ nodes, samples = [] }: Profiler.Profile): readonly string[] {
  const partOf = new Map<number, string | undefined>();
  // Callers come before the functions that they call.
  for (const { id, callFrame, children = [] } of nodes) {
    const frame = `${callFrame.functionName} ${callFrame.url}`;
    const part = Object.entries(parts).find(([, pattern]) => pattern.test(frame))?.[0] ?? partOf.get(id);
    const isLeftOut = /^\(idle\)|node:inspector/.test(frame);
    for (const one of [id, ...children]) partOf.set(one, isLeftOut ? undefined : part);
  }
  return samples.flatMap((id) => partOf.get(id) ?? []);
}

const others = process.argv.slice(2).map((path) => resolve(path));
const unbuilt = others.find((path) => !existsSync(join(path, 'dist')));
if (unbuilt !== undefined) {
  console.error(`${unbuilt} is not a built checkout: run \`npm install\` and \`npm run build\` there`);
  process.exit(2);
}
const columns: ReadonlyMap<string, number>[] = [];
try {
  const sides: { readonly ground: Ground; readonly times: CpuTime[] }[] = [];
  for (const checkout of [...others, projectDir]) {
    const subject = await Subject.up('tscluster', { checkout, nodeFlags: probeFlags('profiler.mjs') });
    sides.push({ ground: await subject.settled(), times: [] });
  }
  for (const { ground } of sides) await createOnce(ground, 3); // pulls the image
  // The sides take turns, because the speed of a shared machine changes from minute to minute.
  for (let round = 0; round < rounds; round++)
    for (const { ground, times } of sides) times.push(await createOnce(ground, replicas));
  for (const { ground, times } of sides) columns.push(await profile(ground, times));
} finally {
  await clearHosts();
}
const rows = [...(columns[0]?.keys() ?? [])].map((row) => [row, ...columns.map((ms) => ms.get(row)?.toFixed(1) ?? '')]);
console.log(markdown(['ms per container', ...others.map((path) => basename(path)), 'this checkout'], rows));
const [first, ...later] = columns.map((ms) => ms.get('in all') ?? 0);
if (first !== undefined && later.length > 0)
  console.log(`\nThis checkout takes ${((100 * (later.at(-1) ?? 0)) / first).toFixed(0)} % of the first column.`);
