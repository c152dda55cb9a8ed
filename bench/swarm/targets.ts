/** What is measured and what the project aims for. A missed goal is marked, and fails nothing. */

/** A multiple of the peer's figure, of what the machine allows, or of the case's unit. */
export interface Bound {
  readonly against: 'peer' | 'limit' | 'unit';
  readonly value: number;
}

export interface Case {
  readonly work: string;
  readonly unit: 'ms' | '1/s' | 'MB' | '%' | 'requests' | 'commands';
  readonly better: 'less' | 'more';
  /** The peer's case to compare with, where it has no such case itself. */
  readonly peerCase?: string;
  readonly goals?: readonly Bound[];
}

const peer = (value: number): Bound => ({ against: 'peer', value });
const limit = (value: number): Bound => ({ against: 'limit', value });
const fixed = (value: number): Bound => ({ against: 'unit', value });

/** The default time for which an update watches a new task, and so the floor of a waiting deploy. */
const monitorMs = 5_000;

const creating = { unit: 'ms', better: 'less', goals: [peer(0.5), limit(1.3)] } as const;

/** In the order of the table. */
export const cases: Readonly<Record<string, Case>> = {
  'create 3': { work: 'create 3 replicas, all running', ...creating },
  'create 30': { work: 'create 30 replicas, all running', ...creating },
  'create 100': { work: 'create 100 replicas, all running', ...creating },
  'create 30 cpu': { work: 'CPU of daemons and their programs, each of 30', unit: 'ms', better: 'less' },
  'crun 3': { work: 'create 3 replicas with crun', ...creating, peerCase: 'create 3' },
  'crun 30': { work: 'create 30 replicas with crun', ...creating, peerCase: 'create 30' },
  'update 6': { work: 'update of 6 replicas, one at a time', unit: 'ms', better: 'less', goals: [peer(1 / 7)] },
  deploy: {
    work: 'stack of 10 services, 1 changed, with the wait',
    unit: 'ms',
    better: 'less',
    goals: [fixed(monitorMs + 200)],
  },
  'deploy unchanged': { work: '… none changed', unit: 'ms', better: 'less' },
  exec: { work: 'docker exec web.1 true', unit: 'ms', better: 'less' },
  steady: { work: 'share of a core, 10 tasks log 50 lines a second', unit: '%', better: 'less', goals: [peer(0.5)] },
  'logs all': { work: 'docker logs, 140,000 lines', unit: 'ms', better: 'less', goals: [peer(0.8)] },
  'logs tail': { work: 'service logs --tail 100 of them', unit: 'ms', better: 'less', goals: [peer(1.4)] },
  'bulk out': { work: '500 MB out of exec', unit: 'ms', better: 'less', goals: [peer(0.8)] },
  'bulk out far': { work: '… on another node', unit: 'ms', better: 'less', peerCase: 'bulk out' },
  'bulk in': { work: '500 MB into exec', unit: 'ms', better: 'less', goals: [peer(1)] },
  'bulk in far': { work: '… on another node', unit: 'ms', better: 'less', peerCase: 'bulk in' },
  health: { work: 'share of a core, 20 health checks every 5 s', unit: '%', better: 'less', goals: [peer(1)] },
  'health crun': { work: '… with crun', unit: '%', better: 'less', peerCase: 'health', goals: [peer(0.5)] },
  move: { work: 'move a volume of 1 GB', unit: 'ms', better: 'less' },
  'move rsync': { work: 'the same files with rsync over ssh', unit: 'ms', better: 'less' },
  'move ratio': { work: 'the move, of rsync', unit: '%', better: 'less', goals: [fixed(160)] },
  'move cpu': { work: 'CPU of the three daemons meanwhile', unit: 'ms', better: 'less' },
  'move memory': { work: 'most memory of a daemon until then', unit: 'MB', better: 'less' },
  'down busy': { work: 'a task is down for a move of 20 MB that it writes', unit: 'ms', better: 'less' },
  'down resting': { work: '… with 10 GB more at rest', unit: 'ms', better: 'less' },
  'down ratio': { work: '… of the 20 MB alone', unit: '%', better: 'less', goals: [fixed(200)] },
  backup: { work: 'first backup', unit: 'ms', better: 'less', goals: [peer(2)] },
  'backup cpu': { work: '… CPU of both daemons', unit: 'ms', better: 'less' },
  'backup unchanged': { work: 'size of a second backup, of the first', unit: '%', better: 'less', goals: [fixed(1)] },
  restore: { work: 'restore', unit: 'ms', better: 'less', goals: [peer(2)] },
  'restore cpu': { work: '… CPU of both daemons', unit: 'ms', better: 'less' },
  'backup memory': { work: 'most memory of a daemon in all three', unit: 'MB', better: 'less' },
  'rebalance lost': {
    work: 'lost while 4 of 6 replicas are rebalanced',
    unit: 'requests',
    better: 'less',
    goals: [fixed(0)],
  },
  'route rate': { work: 'HTTPS requests through a route, 64 clients', unit: '1/s', better: 'more' },
  'haproxy rate': { work: '… through HAProxy alone', unit: '1/s', better: 'more' },
  'traefik rate': { work: '… through Traefik', unit: '1/s', better: 'more' },
  'route rate share': { work: "… the route's, of Traefik's", unit: '%', better: 'more', goals: [fixed(120)] },
  'route pages': { work: 'requests for pages through a route, 64 clients', unit: '1/s', better: 'more' },
  'haproxy pages': { work: '… through HAProxy alone', unit: '1/s', better: 'more' },
  'traefik pages': { work: '… through Traefik', unit: '1/s', better: 'more' },
  'route pages share': { work: "… the route's, of Traefik's", unit: '%', better: 'more' },
  'route posts': { work: 'POSTs of 100 bytes through a route, 64 clients', unit: '1/s', better: 'more' },
  'haproxy posts': { work: '… through HAProxy alone', unit: '1/s', better: 'more' },
  'traefik posts': { work: '… through Traefik', unit: '1/s', better: 'more' },
  'route posts share': { work: "… the route's, of Traefik's", unit: '%', better: 'more', goals: [fixed(100)] },
  'route memory': { work: "memory of the route's proxy after that", unit: 'MB', better: 'less' },
  'haproxy memory': { work: '… of HAProxy alone', unit: 'MB', better: 'less' },
  'traefik memory': { work: '… of Traefik', unit: 'MB', better: 'less' },
  'route memory share': { work: "… the route's, of Traefik's", unit: '%', better: 'less', goals: [fixed(25)] },
  'route lost': { work: 'lost on a route in 50 updates', unit: 'requests', better: 'less', goals: [fixed(0)] },
  'route sent': { work: '… of', unit: 'requests', better: 'more' },
  failover: { work: 'cable of a host cut, replacements running', unit: 'ms', better: 'less', goals: [peer(1 / 7)] },
  leader: { work: 'cable of the leader cut, a command has worked', unit: 'ms', better: 'less', goals: [peer(1 / 10)] },
  'leader failed': { work: '… failed tries before that', unit: 'commands', better: 'less', goals: [fixed(0)] },
  'leader first': { work: '… its first try has ended', unit: 'ms', better: 'less' },
  'writes 1': { work: 'small writes, 1 client', unit: '1/s', better: 'more', goals: [peer(2.5)] },
  'writes 1 p50': { work: '… half of them within', unit: 'ms', better: 'less' },
  'writes 32': { work: 'small writes, 32 clients', unit: '1/s', better: 'more', goals: [peer(15)] },
  'writes 32 p99': { work: '… 99 of 100 within', unit: 'ms', better: 'less' },
  'follower writes 1': { work: 'small writes through a follower, 1 client', unit: '1/s', better: 'more' },
  'follower writes 1 p50': { work: '… half of them within', unit: 'ms', better: 'less' },
  'follower writes 32': { work: 'small writes through a follower, 32 clients', unit: '1/s', better: 'more' },
  'follower writes 32 p99': { work: '… 99 of 100 within', unit: 'ms', better: 'less' },
  'image deploy': { work: 'a changed file to 3 new running tasks', unit: 'ms', better: 'less', goals: [peer(1 / 3)] },
  resting: {
    work: 'share of a core, three managers at rest, 30 services',
    unit: '%',
    better: 'less',
    goals: [peer(1)],
  },
  memory: {
    work: 'memory of a host, 10 tasks, after a minute of rest',
    unit: 'MB',
    better: 'less',
    goals: [peer(1.2)],
  },
  'memory anonymous': { work: '… its anonymous part', unit: 'MB', better: 'less' },
  'memory after': {
    work: 'the same, 30 services, three minutes after the load',
    unit: 'MB',
    better: 'less',
    goals: [peer(1.2)],
  },
  'memory after anonymous': { work: '… its anonymous part', unit: 'MB', better: 'less' },
};
