/** What is measured and what must be reached: the figures of the project's targets, as data. */

/** Ratios are ours over the peer's; fixed bounds are in the case's own unit. */
export interface Bound {
  readonly against: 'peer' | 'unit';
  readonly value: number;
}

export interface Case {
  readonly work: string;
  readonly unit: 'ms' | '1/s' | 'MB' | '%';
  readonly better: 'less' | 'more';
  /** The peer's figure from an earlier sitting, for a machine where the peer cannot run. */
  readonly recorded?: number;
  /** The recorded figure depends on the processor, and not on timers. */
  readonly scales?: true;
  /** The peer's case to compare with, where it has no such case itself. */
  readonly peerCase?: string;
  readonly must?: Bound;
  readonly should?: Bound;
}

const peer = (value: number): Bound => ({ against: 'peer', value });
const fixed = (value: number): Bound => ({ against: 'unit', value });

const withCrun = { unit: 'ms', better: 'less', must: peer(0.4), should: peer(1 / 4) } as const;
const atRest = { unit: '%', better: 'less', must: peer(1), should: peer(1 / 2) } as const;

/** In the order of the table. */
export const cases: Readonly<Record<string, Case>> = {
  'create 3': {
    work: 'create 3 replicas, all running',
    unit: 'ms',
    better: 'less',
    recorded: 773,
    scales: true,
    must: peer(0.4),
    should: peer(1 / 4),
  },
  'create 30': {
    work: 'create 30 replicas, all running',
    unit: 'ms',
    better: 'less',
    recorded: 5540,
    scales: true,
    must: peer(0.4),
    should: peer(1 / 3),
  },
  'create 100': { work: 'create 100 replicas, all running', unit: 'ms', better: 'less' },
  'create 30 cpu': { work: 'CPU of daemons and their programs, each of 30', unit: 'ms', better: 'less' },
  'crun 3': { work: 'create 3 replicas with crun', ...withCrun, peerCase: 'create 3' },
  'crun 30': { work: 'create 30 replicas with crun', ...withCrun, peerCase: 'create 30' },
  'update 6': {
    work: 'update of 6 replicas, one at a time',
    unit: 'ms',
    better: 'less',
    recorded: 11082,
    must: peer(0.33),
    should: peer(1 / 5),
  },
  exec: { work: 'docker exec web.1 true', unit: 'ms', better: 'less', must: peer(2) },
  failover: {
    work: 'cable of a host cut, replacements running',
    unit: 'ms',
    better: 'less',
    recorded: 14418,
    must: fixed(4000),
    should: fixed(3000),
  },
  leader: {
    work: 'cable of the leader cut, write taken',
    unit: 'ms',
    better: 'less',
    recorded: 16882,
    must: fixed(3000),
    should: fixed(1500),
  },
  'writes 1': {
    work: 'small writes, 1 client',
    unit: '1/s',
    better: 'more',
    recorded: 249,
    scales: true,
    must: peer(1.3),
    should: peer(2),
  },
  'writes 1 p50': { work: '… half of them within', unit: 'ms', better: 'less', recorded: 3.61, scales: true },
  'slow writes 1': {
    work: 'small writes, 1 client, slow disk',
    unit: '1/s',
    better: 'more',
    must: peer(1.3),
    should: peer(2),
  },
  turns: { work: 'small writes, 1 client, in turns', unit: '1/s', better: 'more', must: peer(1.3), should: peer(2) },
  'slow turns': { work: '… slow disk, in turns', unit: '1/s', better: 'more', must: peer(1.3), should: peer(2) },
  'writes 32': {
    work: 'small writes, 32 clients',
    unit: '1/s',
    better: 'more',
    recorded: 210,
    scales: true,
    must: peer(5),
    should: peer(15),
  },
  'writes 32 p99': { work: '… 99 of 100 within', unit: 'ms', better: 'less', recorded: 234, scales: true },
  'reads /services': {
    work: 'GET /services, 16 clients',
    unit: '1/s',
    better: 'more',
    recorded: 8781,
    scales: true,
    must: peer(0.7),
    should: peer(1),
  },
  'reads /tasks': {
    work: 'GET /tasks, 16 clients',
    unit: '1/s',
    better: 'more',
    recorded: 10596,
    scales: true,
    must: peer(0.7),
    should: peer(1),
  },
  'reads /nodes': {
    work: 'GET /nodes, 16 clients',
    unit: '1/s',
    better: 'more',
    recorded: 4344,
    scales: true,
    must: peer(0.7),
    should: peer(1),
  },
  'rest leader': { work: 'share of a core at rest, leader', ...atRest },
  'rest follower': { work: '… follower', ...atRest },
  'rest 10 leader': { work: '… with 10 tasks, leader', ...atRest },
  'rest 10 follower': { work: '… with 10 tasks, follower', ...atRest },
  memory: {
    work: 'daemon at rest, without containerd',
    unit: 'MB',
    better: 'less',
    recorded: 94.4,
    must: fixed(120),
    should: fixed(90),
  },
  'memory with containerd': { work: 'daemon at rest, with containerd', unit: 'MB', better: 'less', recorded: 134 },
  'memory after': {
    work: 'daemon a minute after all the load',
    unit: 'MB',
    better: 'less',
    must: fixed(150),
    should: peer(1),
  },
};

/** The yardstick's time in the three sittings whose medians are recorded above. */
const recordedYardstickMs = 365;

/** The peer's recorded figure on a machine where the yardstick takes `yardstickMs`. */
export function recordedOn({ recorded, scales, better }: Case, yardstickMs: number): number | undefined {
  if (recorded === undefined || scales !== true) return recorded;
  const slowdown = yardstickMs / recordedYardstickMs;
  return better === 'less' ? recorded * slowdown : recorded / slowdown;
}
