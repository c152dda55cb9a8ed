/**
 * Whether a message is about a manager's disk or log (`manager/raft/health.ts`). Such messages
 * travel as text, in errors and among the problems of a node, and say themselves what to do.
 */
export function isManagerProblem(message: string): boolean {
  return message.startsWith('manager ');
}
