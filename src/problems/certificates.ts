/**
 * The certificates of the cluster, its nodes and its users that are near their end, or not valid
 * yet. Pure.
 */

import { minuteText } from '../lib/text.ts';
import { chooseNextName, formatCreation, stateOf } from '../model/access.ts';
import type { Problem } from '../model/problem.ts';
import { wholeCluster } from '../model/problem.ts';
import { makeWay } from '../model/problem-text.ts';
import type { ClusterView } from '../model/view.ts';
import { validityOf } from '../pki/renewal.ts';
import { nodeReference } from '../tasks/name.ts';
import { about, type ClusterFacts, type Examined, type Found, nodeSubject, on, restart } from './facts.ts';
import { middleClock } from './measured.ts';

/**
 * Nodes renew before only this fraction of the lifetime remains, unless they are off or cannot
 * reach a manager.
 */
const overduePart = 1 / 5;
/** Warn earlier for the root, because a user has to rotate it. */
const rootPart = 1 / 3;
const rootMsMax = 365 * 24 * 3600_000;
const accessNoticeMs = 30 * 24 * 3600_000;

export function certificateProblems(facts: ClusterFacts): readonly Problem[] {
  // The clock of the manager that asks may be the wrong one.
  const now = facts.now + (middleClock(facts.nodes)?.aheadMs ?? 0);
  return [
    ...about(wholeCluster, ofRoot(facts, now)),
    ...about(wholeCluster, findExpiringAccess(facts, now)),
    ...facts.nodes.flatMap((one) => about(nodeSubject(one), ofNode(one, facts.view, now))),
  ];
}

function* ofRoot({ view, manager }: ClusterFacts, now: number): Iterable<Found> {
  const pem = view.cluster()?.rootCa.certPem;
  if (pem === undefined) return;
  const { from, until } = validityOf(pem);
  if (now < from) return yield describeEarlyRoot(manager, from, now);
  if (until - now > Math.min(rootMsMax, (until - from) * rootPart)) return;
  const summary = `the root certificate of the cluster expires on ${day(until)}`;
  const text = `${summary}: replace it before then with "tscluster ca --rotate"`;
  const remedy = on(manager, 'tscluster ca --rotate');
  const outline = { summary, ways: [{ text: 'replace it before then', steps: remedy }] };
  yield { code: 'root-expiring', check: 'certificates', text, remedy, outline };
}

/**
 * Describes a root whose validity begins in the future. The clock is to be checked first, because a
 * rotation under a wrong clock would make another bad root.
 */
function describeEarlyRoot(manager: string, from: number, now: number): Found {
  const summary = `the root certificate of the cluster is not valid yet: it begins at ${minuteText(from)}, and the clock says ${minuteText(now)}`;
  const ways = [
    { text: 'set the clock if it is wrong', steps: on(manager, 'timedatectl set-ntp true') },
    { text: 'otherwise replace the root', steps: on(manager, 'tscluster ca --rotate') },
  ];
  return {
    code: 'root-early',
    level: 'critical',
    check: 'certificates',
    text: `${summary}. Set the clock if it is wrong, and otherwise replace the root with "tscluster ca --rotate"`,
    remedy: ways.flatMap(({ steps }) => steps),
    outline: { summary, ways },
  };
}

function* findExpiringAccess({ view, manager }: ClusterFacts, now: number): Iterable<Found> {
  const expiring = [...view.list('access')].filter((access) => {
    const isLongLived = access.expiresAt - access.meta.createdAt > 2 * accessNoticeMs;
    return isLongLived && access.expiresAt - now <= accessNoticeMs && stateOf(access, view.cluster(), now) === 'valid';
  });
  if (expiring.length === 0) return;
  const summary = expiring.map(({ name, expiresAt }) => `access ${name} expires on ${day(expiresAt)}`).join(', ');
  const taken = Array.from(view.list('access'), ({ name }) => name);
  const creations = expiring.map((access) => {
    const name = chooseNextName(access.name, taken);
    taken.push(name);
    return formatCreation({ ...access, name });
  });
  const removal = `tscluster access rm ${expiring.map(({ name }) => name).join(' ')}`;
  const ways = [
    { text: 'create a new one with the same rights', steps: creations.flatMap((command) => on(manager, command)) },
    { text: 'when you have handed it out, revoke the old one', steps: on(manager, removal) },
  ];
  const advice = ways.map(({ text, steps }) => `${text}: ${steps.map(({ run }) => `"${run}"`).join(', ')}`);
  yield {
    code: 'access-expiring',
    check: 'certificates',
    text: [summary, ...advice].join('; '),
    remedy: ways.flatMap(({ steps }) => steps),
    outline: { summary, ways },
  };
}

function* ofNode({ node, name }: Examined, view: ClusterView, now: number): Iterable<Found> {
  if (node.description?.certificate === undefined) return;
  const { validFrom, expiresAt } = node.description.certificate;
  if (expiresAt - now > (expiresAt - validFrom) * overduePart) return;
  const summary = `the certificate of node ${name} expires on ${day(expiresAt)} and was not renewed`;
  const first = { text: 'start the node, and check that it can reach a manager', steps: on(name, restart) };
  const later = 'long after that day it needs';
  const readmit = `tscluster node readmit ${nodeReference(view, node)}`;
  yield {
    code: 'certificate-expiring',
    // A node that is down already has a problem for that. This one only says how long the node may
    // stay down.
    level: node.status.state === 'down' ? 'advice' : 'warning',
    check: 'certificates',
    text: `${summary}: ${first.text}; ${later} "${readmit}"`,
    remedy: first.steps,
    outline: { summary, ways: [first, makeWay(later, readmit)] },
  };
}

function day(ms: number): string {
  return new Date(ms).toISOString().slice(0, 10);
}
