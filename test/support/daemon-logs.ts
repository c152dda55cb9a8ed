/** The logs of the daemons that this test file has started on real hosts. */
import { fstatSync, readSync } from 'node:fs';

const tailBytes = 16_384;
const tailLines = 20;
/** By host. Descriptors, because a test's clean-up may delete the files before it counts as failed. */
const logs = new Map<string, number>();

/** `descriptor` must be readable, and stay open. */
export function noteDaemonLog(host: string, descriptor: number): void {
  logs.set(host, descriptor);
}

function readTail(descriptor: number): string {
  const buffer = Buffer.alloc(tailBytes);
  const length = readSync(descriptor, buffer, 0, tailBytes, Math.max(0, fstatSync(descriptor).size - tailBytes));
  return buffer.toString('utf8', 0, length).trimEnd().split('\n').slice(-tailLines).join('\n');
}

export function printDaemonLogs(): void {
  for (const [host, descriptor] of logs) console.error(`-- last lines of ${host}'s daemon\n${readTail(descriptor)}`);
}
