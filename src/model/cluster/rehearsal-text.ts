/** Words the warning that a deploy and the list of problems give in a rehearsal. */
export function describeRehearsal(realId: string): string {
  return `this is a rehearsal of cluster ${realId}: a deploy brings back a stack's schedules and shared storage, and a service that you start has the real passwords, and can reach whatever they open`;
}
