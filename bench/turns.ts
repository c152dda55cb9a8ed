/**
 * One client's writes on clusters that take turns. A shared machine changes its speed within
 * seconds, so two figures that are minutes apart say little about their ratio.
 */
import type { Ground } from './subject.ts';
import { configWriter, load } from './tests.ts';

const turnSeconds = 0.25;
const turns = 20;

/**
 * Writes per second of each cluster, over five seconds of its own. The daemons of the others are
 * stopped meanwhile, or their compilers and collectors would work for free.
 */
export async function writeInTurns(grounds: readonly Ground[]): Promise<readonly number[]> {
  const sides = grounds.map((ground) => ({ ground, write: configWriter(ground, 'turns'), count: 0, ms: 0 }));
  try {
    for (let turn = 0; turn < turns; turn++) {
      for (const side of sides) {
        for (const ground of grounds) signal(ground, ground === side.ground ? 'SIGCONT' : 'SIGSTOP');
        const start = performance.now();
        side.count += (await load(1, turnSeconds, side.write)).length;
        side.ms += performance.now() - start;
      }
    }
  } finally {
    for (const ground of grounds) signal(ground, 'SIGCONT');
  }
  return sides.map(({ count, ms }) => (count / ms) * 1_000);
}

function signal({ hosts }: Ground, name: 'SIGCONT' | 'SIGSTOP'): void {
  for (const { pid } of hosts.hosts) if (pid !== undefined) process.kill(pid, name);
}
