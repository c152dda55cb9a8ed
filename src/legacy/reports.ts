/**
 * Nodes up to d540bd71 report in prose only, and leaders up to that release store nothing else.
 * These patterns are those of the released sentences, and never change.
 */

import { defined } from '../lib/defined.ts';
import type { NetworkProblem } from '../model/node.ts';
import type { Node } from '../model/objects.ts';
import { proxyProblemPrefix } from '../model/routes/proxy.ts';
import type { ExitReason, TaskStatus } from '../model/task.ts';
import { exitReasons } from '../model/task.ts';

const trafficWords: readonly (readonly [RegExp, NetworkProblem['traffic']])[] = [
  [/ blocks the DNS /, 'names'],
  [/ blocks what this host forwards /, 'forwarding'],
  [/ blocks udp\//, 'overlay'],
  [/ blocks ESP /, 'encrypted'],
  [/so clients cannot reach the routes on this node/, 'routes'],
];

/** Lists the problems that the node has reported, each with its kind. */
export function reportsOf({ networkProblems = [] }: Pick<Node, 'networkProblems'>): readonly NetworkProblem[] {
  return networkProblems.map((report) => ({ ...factsIn(report), ...report }));
}

function factsIn({ kind, message }: NetworkProblem): Partial<NetworkProblem> {
  if (kind !== undefined) return {};
  if (message.startsWith('manager ')) return { kind: 'manager' };
  if (message.startsWith('the disk of ')) return { kind: 'disk' };
  if (message.startsWith(proxyProblemPrefix)) return { kind: 'proxy' };
  const commands = /^firewall: .*?\. Run[^:]*: (.+)$/.exec(message)?.[1]?.split(' && ');
  const traffic = trafficWords.find(([words]) => words.test(message))?.[1];
  return (commands ?? traffic) === undefined ? {} : { kind: 'firewall', ...defined({ commands, traffic }) };
}

/** Returns a proxy's message without the prefix that earlier leaders need. */
export function proxyReportText({ message }: NetworkProblem): string {
  return message.startsWith(proxyProblemPrefix) ? message.slice(proxyProblemPrefix.length) : message;
}

export function exitReasonOf({ container, err }: TaskStatus): ExitReason | undefined {
  return container?.exitReason ?? exitReasons.find((words) => err.includes(words));
}
