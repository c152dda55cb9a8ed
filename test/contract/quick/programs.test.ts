/**
 * The shells that run the daemon's programs, with the real ones. Needs root, iproute2 and nftables.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readlinkSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { until } from '../../e2e/hosts.ts';

const host = fileURLToPath(new URL('../programs-host.ts', import.meta.url));

function namespaceOf(pid: string): string {
  try {
    return readlinkSync(`/proc/${pid}/ns/net`);
  } catch {
    return ''; // it has ended
  }
}

const processesIn = (namespace: string) =>
  readdirSync('/proc').filter((name) => /^\d+$/.test(name) && namespaceOf(name) === namespace);

test('they take batches of any size, notice what others change, and leave nothing behind when the daemon is killed', async () => {
  const args = ['--net', process.execPath, '-C', 'source', host];
  const daemon = spawn('unshare', args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const [line] = (await once(daemon.stdout, 'data')) as [Buffer];
  expect(JSON.parse(line.toString())).toEqual({
    elements: 20_000,
    missing: expect.stringMatching(/^ip -batch -: Cannot find device "gone"/),
    rules: true,
    links: true,
    isQuiet: true,
  });
  const namespace = namespaceOf(String(daemon.pid));
  // At least a shell and a program for each of the two watches.
  expect(processesIn(namespace).length).toBeGreaterThanOrEqual(5);
  daemon.kill('SIGKILL');
  await until('nothing is left', async () => (processesIn(namespace).length === 0 ? true : undefined));
});
