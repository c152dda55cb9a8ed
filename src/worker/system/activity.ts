import { readdir, readFile } from 'node:fs/promises';

/**
 * Returns a text that changes whenever a process of the group reads, writes, computes, starts or
 * ends.
 */
export async function activityOf(group: number): Promise<string> {
  const read = (pid: string, name: string) => readFile(`/proc/${pid}/${name}`, 'utf8').catch(() => '');
  const counters: unknown[] = [];
  for (const pid of (await readdir('/proc')).filter((name) => /^\d+$/.test(name))) {
    const stat = await read(pid, 'stat');
    // See proc_pid_stat(5). After the name come the state, the parent, the group, and so on.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    const [userTicks, systemTicks] = fields.slice(11);
    if (Number(fields[2]) === group) counters.push(pid, userTicks, systemTicks, await read(pid, 'io'));
  }
  return counters.join();
}
