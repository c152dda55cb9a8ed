/** Problems of the managers as a group. Pure. */

import { explainAwaitedImages } from '../images/last-copies.ts';
import { getReceiverUrl } from '../model/cluster/notify.ts';
import type { Finding } from '../model/messages/doctor.ts';
import type { Problem } from '../model/problem.ts';
import { wholeCluster } from '../model/problem.ts';
import { makeWay } from '../model/problem-text.ts';
import { nodeReference } from '../tasks/name.ts';
import { startDaemon } from '../tasks/node-removal.ts';
import {
  about,
  type ClusterFacts,
  type Examined,
  type Found,
  isShortOfSpace,
  isSilent,
  nodeSubject,
  on,
  syncLimitMs,
} from './facts.ts';

export function managerProblems(facts: ClusterFacts): readonly Problem[] {
  const cutOff = facts.nodes.filter((one) => isCutOff(one, facts.members));
  return [
    ...cutOff.flatMap((one) => about(nodeSubject(one), [unreachableManager(one, facts)])),
    ...facts.nodes.flatMap((one) => about(nodeSubject(one), findWaitingDemotion(one, facts))),
    ...about(wholeCluster, [...twoManagers(facts), ...failingReceivers(facts)]),
  ];
}

export function noLeader({ nodes, members, manager }: ClusterFacts): Found {
  const others = members
    .map(({ nodeId }) => nodes.find(({ node }) => node.id === nodeId)?.name ?? nodeId)
    .filter((name) => name !== manager);
  const summary = `${manager} knows no leader, so nothing can be changed: ${Math.floor(members.length / 2) + 1} of the ${members.length} managers have to run and reach each other`;
  const ways = [
    { text: 'start the others', steps: others.flatMap((name) => on(name, startDaemon)) },
    { text: 'if they are lost for good, this shows the way on', steps: on(manager, 'tscluster recover') },
  ];
  return {
    code: 'no-leader',
    level: 'critical',
    check: 'quorum',
    text: `${summary}. Start the others. If they are lost for good, "tscluster recover" shows the way on`,
    remedy: ways.flatMap(({ steps }) => steps),
    outline: { summary, ways },
  };
}

function unreachableManager(one: Examined, facts: ClusterFacts): Found {
  const addr = facts.members.find(({ nodeId }) => nodeId === one.node.id)?.addr;
  // A host that has just lost power looks the same, until its node counts as down.
  const summary = `manager ${one.name} cannot be reached by the other managers at ${addr}`;
  const open = 'if its host and daemon run, open that TCP port';
  const [demotion, successor] = [adviseDemotion(one, facts), adviseSuccessor(one, facts)];
  const remedy = [...demotion, ...successor];
  const demote = 'or demote it first, as it counts towards the quorum';
  const ways = [
    makeWay(open),
    { text: demote, steps: demotion },
    { text: 'then add another manager', steps: successor },
  ];
  const text = `${summary}: ${open}, ${demote}, and then add another manager`;
  return { code: 'manager-unreachable', check: 'quorum', text, remedy, outline: { summary, ways } };
}

function* findWaitingDemotion({ node }: Examined, { view, members }: ClusterFacts): Iterable<Found> {
  const wait = explainAwaitedImages(view, node, members);
  if (wait === undefined) return;
  yield { code: 'demotion-waits', check: 'quorum', ...wait, remedy: wait.outline.ways.flatMap(({ steps }) => steps) };
}

function* twoManagers(facts: ClusterFacts): Iterable<Found> {
  const { view, members, manager } = facts;
  const {
    unfit,
    spares: [third],
  } = candidatesOf(facts);
  // Say nothing while a manager is unfit, because the remedy for that would contradict this one.
  if (members.length !== 2 || unfit.length > 0) return;
  // One of them is on its way out, and the other cannot be demoted.
  if (members.some(({ nodeId }) => view.get('node', nodeId)?.spec.Role === 'worker')) return;
  const followerId = members.find(({ leader }) => !leader)?.nodeId ?? '';
  const node = third?.node ?? view.get('node', followerId);
  const command = `${third === undefined ? 'demote' : 'promote'} ${node ? nodeReference(view, node) : followerId}`;
  const text = 'with two managers, nothing can be changed once either of them is lost: add a third one, or demote one';
  yield { code: 'two-managers', check: 'quorum', text, remedy: on(manager, `tscluster node ${command}`) };
}

function* failingReceivers({ view }: ClusterFacts): Iterable<Found> {
  const { notify, notifyPing } = view.cluster()?.notified?.failures ?? {};
  const remedy = [{ run: 'tscluster notify test' }];
  if (notify && getReceiverUrl(view, 'notify') !== undefined)
    yield {
      code: 'notify-failing',
      check: 'notify',
      text: `messages about problems are not delivered: ${notify}`,
      remedy,
    };
  if (notifyPing && getReceiverUrl(view, 'notifyPing') !== undefined)
    yield { code: 'ping-failing', check: 'notify', text: `the ping is not delivered: ${notifyPing}`, remedy };
}

function isCutOff(one: Examined, members: ClusterFacts['members']): boolean {
  return (
    !isSilent(one) &&
    members.some(({ nodeId, reachability }) => nodeId === one.node.id && reachability === 'unreachable')
  );
}

/** Finds the managers that should give up their role, and the workers that could take it. */
function candidatesOf({ nodes, members }: ClusterFacts) {
  const isSlow = ({ syncMs = 0 }: Examined) => syncMs > syncLimitMs.manager;
  const isFit = (one: Examined) =>
    !isSilent(one) && !isSlow(one) && one.diskError === undefined && !isShortOfSpace(one);
  const unfit = nodes.filter((one) => isCutOff(one, members) || (one.node.role === 'manager' && isSlow(one)));
  return { unfit, spares: nodes.filter((one) => one.node.role === 'worker' && isFit(one) && !unfit.includes(one)) };
}

export const replaceIt =
  'add another manager, and demote this one once "tscluster node ls" shows that one as Reachable';

/**
 * Lists the commands that replace a manager which still votes. The successor comes first: the only
 * manager cannot be demoted, and three managers must not become two.
 */
export function replacement(one: Examined, facts: ClusterFacts): Finding['remedy'] {
  return [...adviseSuccessor(one, facts), ...adviseDemotion(one, facts)];
}

function adviseSuccessor(one: Examined, facts: ClusterFacts): Finding['remedy'] {
  const { unfit, spares } = candidatesOf(facts);
  const spare = spares[unfit.indexOf(one)];
  const leader = facts.members.find((member) => member.leader);
  return spare === undefined
    ? on('NEW_HOST', `tscluster join --token MANAGER_TOKEN ${leader?.addr}`)
    : on(facts.manager, `tscluster node promote ${nodeReference(facts.view, spare.node)}`);
}

function adviseDemotion({ node }: Examined, { manager, view }: ClusterFacts): Finding['remedy'] {
  return on(manager, `tscluster node demote ${nodeReference(view, node)}`);
}
