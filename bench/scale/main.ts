/**
 * `npm run bench -- scale --nodes N --tasks M [--services S] [--idle SECONDS]`: a real manager with its
 * log on disk, and N agents that run nothing. Shows what it costs to bring M tasks up, then S more
 * services with a volume and a route each, to be at rest,
 * to lose a node, to update a service, to take in two more managers, and to lose the leader
 * of the three. Prints a table and a JSON line per phase; exits with 1 when the event loop was held
 * for more than 100 ms. What is measured is the leader's process; after the last phase, the new
 * leader's.
 *
 * `--registration-ms MS` makes the new leader slow: each registration keeps it busy for that long.
 * `--no-loop-limit` is for a machine that has other work, which holds the event loop too.
 */

import { parseArgs } from 'node:util';
import { sleep } from '../../src/lib/clock.ts';
import { realClock } from '../../src/lib/real.ts';
import { routesMax } from '../../src/model/routes/route.ts';
import { ownLabels } from '../../src/model/services/labels.ts';
import type { ServiceSpec } from '../../src/model/spec.ts';
import { type Peer, ScaleCluster } from './cluster.ts';
import { type Cost, Meter } from './measure.ts';

const { values } = parseArgs({
  options: {
    nodes: { type: 'string', default: '1000' },
    tasks: { type: 'string', default: '30000' },
    services: { type: 'string' },
    idle: { type: 'string', default: '10' },
    'registration-ms': { type: 'string' },
    'no-loop-limit': { type: 'boolean', default: false },
  },
});
const nodes = count('nodes', values.nodes);
const tasks = count('tasks', values.tasks);
const services = count('services', values.services ?? String(Math.max(1, Math.round(tasks / 100))));
const replicas = Math.max(1, Math.round(tasks / services));
const sites = Math.min(services, routesMax);
const slowness = values['registration-ms'];
const registrationMs = slowness === undefined ? 0 : count('registration-ms', slowness);
const limitMs = 30 * 60_000;
const loopLimitMs = 100;
const silencedNode = 0;

const cluster = await ScaleCluster.open(nodes);
const meter = new Meter(cluster.member);
const { census, store } = cluster.member;
const { view } = store;
await run();
await cluster.close();
report(meter.costs);

async function run(): Promise<void> {
  await phase(`${nodes} nodes register`, () => until(() => census.ready === nodes));
  await phase(`${services * replicas} tasks run`, async () => {
    await createServices();
    await until(() => census.running.size === services * replicas);
  });
  await phase(`${sites} volumes and routes`, async () => {
    for (let at = 0; at < sites; at++) await cluster.control.call('service.create', { spec: siteSpec(`site${at}`) });
    await until(() => census.running.size === services * replicas + sites);
  });
  const claims = [...view.list('node')].flatMap((node) => node.claims ?? []).filter(({ state }) => state === 'bound');
  if (claims.length !== sites) throw new Error(`${claims.length} of ${sites} volumes have a claim`);
  await phase(`at rest for ${values.idle} s`, () => sleep(realClock, Number(values.idle) * 1000));
  await phase('a node dies', async () => {
    cluster.silence(silencedNode);
    await until(() => view.get('node', `node${silencedNode}`)?.status.state === 'down');
    await until(() => census.running.size === services * replicas + sites);
  });
  await phase(`update of a service of ${replicas}`, async () => {
    await update('service0', 'nginx:2');
    await until(() => view.serviceByName('service0')?.updateStatus?.state === 'completed');
  });
  await phase('two managers join', () => cluster.addManagers(until));
  checkFailed('the leader', [...census.failed]);
  await loseLeader();
}

/** The new leader measures its own process, starting before the failover. */
async function loseLeader(): Promise<void> {
  const name = 'the leader is lost';
  const [before, { version }] = [census.fingerprint(), view];
  await Promise.all(cluster.peers.map((peer) => peer.ask({ kind: 'begin', phase: name, registrationMs }, 'begun')));
  process.stderr.write(`${name} …`);
  const lostAt = realClock.monotonic();
  const since = () => ((realClock.monotonic() - lostAt) / 1000).toFixed(1);
  const leader = await cluster.loseLeader();
  process.stderr.write(` ${leader.name} leads after ${since()} s,`);
  const end = realClock.monotonic() + limitMs;
  while ((await lookAt(leader)).registered < nodes - 1) {
    if (!leader.leads) throw new Error(`${leader.name} has lost the leadership again`);
    if (realClock.monotonic() > end) throw new Error(`not all registered after ${limitMs / 60_000} minutes`);
    await sleep(realClock, 100);
  }
  process.stderr.write(` all registered after ${since()} s,`);
  await sleep(realClock, 15_000);
  const { cost } = await leader.ask({ kind: 'end' }, 'cost');
  meter.costs.push(cost);
  process.stderr.write(` ${cost.seconds.toFixed(1)} s\n`);
  const after = await leader.ask({ kind: 'census' }, 'counted');
  if (after.running !== before) throw new Error('a change of leader moved tasks');
  if ((await lookAt(leader)).version < version) throw new Error('the new leader has lost commits');
}

/** No node may go down, even where the brake keeps its tasks in place. */
async function lookAt(leader: Peer) {
  const seen = await leader.ask({ kind: 'look' }, 'seen');
  checkFailed('the new leader', seen.failed);
  return seen;
}

/** A manager that joins may replay the death of the silenced node at any later time. */
function checkFailed(who: string, failed: readonly string[]): void {
  const healthy = failed.filter((id) => id !== `node${silencedNode}`);
  if (healthy.length > 0)
    throw new Error(`${who} took ${healthy.length} healthy nodes for down, such as ${healthy[0]}`);
}

async function phase(name: string, work: () => Promise<void>): Promise<void> {
  process.stderr.write(`${name} …`);
  const { seconds } = await meter.phase(name, work);
  process.stderr.write(` ${seconds.toFixed(1)} s\n`);
}

async function createServices(): Promise<void> {
  for (let at = 0; at < services; at++) await cluster.control.call('service.create', { spec: spec(`service${at}`) });
}

async function update(name: string, Image: string): Promise<void> {
  const service = view.serviceByName(name);
  if (service === undefined) throw new Error(`no such service: ${name}`);
  const TaskTemplate = { ...service.spec.TaskTemplate, ContainerSpec: { Image } };
  const request = { id: service.id, version: service.meta.version, spec: { ...service.spec, TaskTemplate } };
  await cluster.control.call('service.update', request);
}

function spec(Name: string): ServiceSpec {
  return {
    Name,
    Labels: {},
    TaskTemplate: { ContainerSpec: { Image: 'nginx:1' } },
    Mode: { Replicated: { Replicas: replicas } },
    UpdateConfig: { Parallelism: 10, Monitor: 1e9 },
  };
}

/** Not on the node that dies, for which its task would wait. */
function siteSpec(Name: string): ServiceSpec {
  return {
    Name,
    Labels: { [ownLabels.routes.name]: `${Name}.test:80,tls=off` },
    TaskTemplate: {
      ContainerSpec: { Image: 'nginx:1', Mounts: [{ Type: 'volume', Source: Name, Target: '/data' }] },
      Placement: { Constraints: ['node.hostname!=node0'] },
    },
    Mode: { Replicated: { Replicas: 1 } },
  };
}

/** Polls only counters: a scan of all tasks would distort the measurement. */
async function until(holds: () => boolean): Promise<void> {
  const end = realClock.monotonic() + limitMs;
  while (!holds()) {
    if (realClock.monotonic() > end) throw new Error(`not there after ${limitMs / 60_000} minutes`);
    await sleep(realClock, 100);
  }
}

function report(costs: readonly Cost[]): void {
  const head = [
    'phase',
    'time',
    'CPU',
    'proposals',
    'loop p99',
    'loop longest',
    'longest own',
    'heap',
    'memory',
    'log',
  ];
  const body = costs.map((cost) => [
    cost.phase,
    `${cost.seconds.toFixed(1)} s`,
    `${cost.cpuSeconds.toFixed(1)} s`,
    String(cost.proposals),
    `${cost.delayP99Ms.toFixed(1)} ms`,
    `${cost.delayLongestMs.toFixed(0)} ms`,
    `${cost.delayOwnMs.toFixed(0)} ms`,
    `${cost.heapMb.toFixed(0)} MB`,
    `${cost.rssMb.toFixed(0)} MB`,
    `${cost.logMb.toFixed(0)} MB`,
  ]);
  const widths = head.map((_, at) => Math.max(...[head, ...body].map((cells) => (cells[at] ?? '').length)));
  const line = (cells: readonly string[]) => `| ${cells.map((cell, at) => cell.padEnd(widths[at] ?? 0)).join(' | ')} |`;
  console.log(
    [line(head), `|${widths.map((width) => '-'.repeat(width + 2)).join('|')}|`, ...body.map(line)].join('\n'),
  );
  for (const cost of costs) {
    for (const [what, unit] of [
      ['seconds', 's'],
      ['cpuSeconds', 's'],
      ['proposals', '1'],
      ['delayP99Ms', 'ms'],
      ['delayLongestMs', 'ms'],
      ['delayOwnMs', 'ms'],
      ['rssMb', 'MB'],
    ] as const)
      console.log(
        JSON.stringify({
          bench: 'scale',
          case: `${nodes}/${tasks} ${cost.phase}: ${what}`,
          value: round(cost[what]),
          unit,
        }),
      );
  }
  const held = costs.filter(({ delayLongestMs }) => delayLongestMs > loopLimitMs).map((cost) => cost.phase);
  if (values['no-loop-limit'] || held.length === 0) return;
  console.error(`scale: the event loop was held for more than ${loopLimitMs} ms in: ${held.join('; ')}`);
  process.exitCode = 1;
}

function round(value: number): number {
  return value >= 100 ? Math.round(value) : Number(value.toPrecision(3));
}

function count(name: string, text: string): number {
  const value = Number(text);
  if (!Number.isSafeInteger(value) || value < 1) throw new Error(`--${name}: not a number above 0: ${text}`);
  return value;
}
