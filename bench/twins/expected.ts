/** The differences from Swarm that are meant, by scenario. docs/reference/swarm.md has those that a user can notice. */
import type { Difference } from './compare.ts';

const noSecondWriter: Difference = {
  reason: 'A task waits until its predecessor has ended. Swarm runs both.',
  ours: { story: /^start1 TERM1 end1 start\d( end2)?$/ },
};
const backOff: Difference = {
  reason: 'The growing delay pushes attempts out of the window, so the slot is not given up.',
  ours: { givenUp: false },
};
const gatewayLink = 'The gateway link has no neighbours, and carries published ports between nodes inside VXLAN.';
const ownQuestions = ['service', 'tasks', 'network'].flatMap((name) =>
  ['txt', 'soa', 'ns', 'srv'].map((type) => `${type} of ${name}`),
);
const evenSpread = 'The task that is being replaced does not count for the spread.';
const lateSignal = 'Swarm waits two seconds before it signals an old task, so later batches may start first.';
const unhealthyFails = 'An unhealthy task has failed, also if it exits with 0 when it is stopped.';

export const expected: Readonly<Record<string, Difference>> = {
  'health-check-hangs': { reason: unhealthyFails, ours: { states: 'failed' } },
  'health-never-in-start-first': {
    reason: 'With start-first, no old task stops for a new one that never got healthy. In some runs Swarm stops them.',
    ours: { oldStopped: 0 },
  },
  'health-sick-in-monitor-slow-stop': {
    reason: 'A task has worked until its unhealthy verdict. Swarm counts its slow stop, too.',
    ours: { update: 'rollback_completed' },
  },
  'health-unhealthy-loses-name': { reason: 'An unhealthy task no longer counts as a replica.', ours: { ls: '1/2' } },
  'inside-dns': {
    reason: 'Questions about names that only the cluster has, and for SRV of any of its names, stay inside.',
    ours: Object.fromEntries([...ownQuestions, 'srv of alias', 'srv of hostname'].map((fact) => [fact, 'empty'])),
  },
  'inside-files': {
    reason:
      "Every task asks the node's resolver. /etc/hosts lacks ip6-mcastprefix, and cgroups v1 are read-only throughout.",
    ours: {
      resolver: /^nameserver 127\.0\.0\.11/,
      localNames: /fe00::0 ip6-localnet ff02::1 ip6-allnodes ff02::2 ip6-allrouters$/,
      cgroups: 'ro',
    },
  },
  'inside-network': {
    reason: `${gatewayLink} A network gets a /22, so that a large stack can restart.`,
    ours: { routes: 'IP/22 dev eth0 IP dev eth1', prefixes: 'eth0 IP/22 eth1 IP/32 lo 127.0.0.1/8', mtu: '1450 1450' },
  },
  'inside-no-network': {
    reason: gatewayLink,
    ours: { routes: 'IP dev eth0', prefixes: 'eth0 IP/32 lo 127.0.0.1/8', mtu: 1450 },
  },
  'inside-published': {
    reason: 'Published ports arrive on the gateway link, so there is no link to the ingress network.',
    ours: { names: 'eth0 eth1 lo', wayOut: 'dev eth1' },
  },
  'job-gives-up': {
    reason: 'A job goes on with its other slots after one is given up.',
    ours: { states: '2×complete failed(1)', ls: '0/1 (2/3 completed)' },
  },
  'job-max-concurrent': { reason: "A job's first slot is 0. Swarm gives a node's id.", ours: { slots: '0 1 2 3 4' } },
  'job-update-while-running': noSecondWriter,
  'node-busy-bad-release': {
    reason: "The node measures how long a task ran. Swarm counts a busy node's clean-up, too.",
    ours: { update: 'rollback_completed' },
  },
  'node-drained': {
    reason:
      'A drain keeps a task that fits nowhere else, and moves jobs. A global task returns whatever its restart policy.',
    ours: {
      'drain one': '+3 -0',
      'drain pinned': '+1 -0',
      'drain job': '+4 -1',
      'active one': '+3 -0',
      'active pinned': '+1 -0',
      'active globalNever': '+4 -1',
      'active job': '+4 -1',
    },
  },
  'node-paused': {
    reason: 'A global task that has crashed on a paused node counts as missing.',
    ours: { paused: 'replicated 3/3, crashed global 2/3, updated global v1 2×v2' },
  },
  'place-max-per-node-start-first': {
    reason: 'A task and its successor count as one replica of their node. Swarm waits for ever.',
    ours: { cli: 0, running: '3×v2' },
  },
  'place-room-after-crash': {
    reason: 'A slot that will be restarted keeps its room. In Swarm a pending task takes that of a replicated one.',
    ours: { globalReturns: 4, replicatedReturns: 4, missed: '' },
  },
  'place-scale-and-update': { reason: evenSpread, ours: { updated: '1+1+1' } },
  'place-spread-of-small-services': {
    reason: 'The load decides between equal zones. Swarm chooses by chance.',
    ours: { allOnOne: false },
  },
  'restart-finished-then-changes': {
    reason: "In a one-time service, a new task's exit with 0 is its success. Swarm pauses the update.",
    ours: { reruns: 3, update: 'completed' },
  },
  'restart-no-such-program': {
    reason: 'A container that cannot be created is rejected.',
    ours: { states: '3×rejected' },
  },
  'restart-unhealthy-exits-0': {
    reason: unhealthyFails,
    ours: { story: 'start1 TERM1 end1 start1 TERM1 end1', states: '2×failed', missed: '' },
  },
  'restart-window-of-a-minute': backOff,
  'restart-window-with-back-off': backOff,
  'stop-longer-than-a-minute': {
    reason: 'The successor waits for the whole grace period. Swarm waits a minute.',
    ours: { ...noSecondWriter.ours, states: 'running shutdown' },
  },
  'stop-rm-and-create-volume': noSecondWriter,
  'stop-scale-0-and-back-volume': noSecondWriter,
  'update-crash-in-delay': {
    reason: 'A crash within the update delay keeps the update from the next slot, and the third one fails it.',
    ours: { cli: 0, update: 'rollback_completed', oldStopped: 1, oldAlive: 2, missed: '' },
  },
  'update-daily-restart': {
    reason: 'A worker that ends with 0 after its monitor period has worked, also within the update delay.',
    ours: { update: 'completed' },
  },
  'update-during-slow-stop': noSecondWriter,
  'update-fails-continue-start-first': {
    reason: 'With start-first, no old task stops for a new one that never ran.',
    ours: { oldStopped: 0, oldAlive: 3 },
  },
  'update-fits-nowhere': { reason: 'No old task stops before its successor has a node.', ours: { left: 2 } },
  'update-global-start-first': { reason: lateSignal, ours: { mostInService: 4 } },
  'update-old-task-crashes-while-paused': {
    reason:
      'While an update is paused, an old task restarts with its own spec, and scaling does not resume the update.',
    ours: { afterCrash: 2, afterScale: 2 },
  },
  'update-scale-then-fails': {
    reason: 'Scaling during an update keeps the way back. Swarm takes back only the scaling.',
    ours: { update: 'rollback_completed', running: '3×v1', spec: 'V=1', ls: '3/3', missed: '' },
  },
  'update-start-first': { reason: `${evenSpread} ${lateSignal}`, ours: { spread: '1+1+1', mostInService: 4 } },
};
