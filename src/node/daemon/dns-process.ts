/**
 * `tscluster names`: the DNS server for this node's containers. It loads few modules, has no
 * secrets, and serves its last records while the daemon is down. The daemon starts and stops it
 * (`worker/network/dns`).
 */
import { closeSync, writeSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { version } from '../../lib/installation.ts';
import { seededRandom } from '../../lib/random.ts';
import { realClock, realRandom, terminalLog } from '../../lib/real.ts';
import { NamesServer } from '../../worker/network/dns/names-server.ts';
import { killStale } from '../../worker/network/dns/spawn.ts';
import { boundedLog } from './bounded-log.ts';

const logBytesMax = 1024 * 1024;

export async function runNames(args: readonly string[]): Promise<void> {
  const text = { type: 'string' } as const;
  const { values } = parseArgs({
    args: [...args],
    options: { socket: text, 'pid-file': text, 'resolv-conf': { ...text, default: '/etc/resolv.conf' } },
  });
  const { socket: socketPath, 'pid-file': pidPath, 'resolv-conf': resolvConf } = values;
  if (socketPath === undefined || pidPath === undefined) throw new Error('--socket and --pid-file are required');
  const log = boundedLog(terminalLog(new Set((process.env['TSCLUSTER_TRACE'] ?? '').split(',')), 'names'), logBytesMax);
  const end = async () => {
    await server.close();
    process.exit(0);
  };
  const server = new NamesServer({
    socketPath,
    pidPath,
    pid: process.pid,
    version,
    resolvConf,
    clock: realClock,
    log,
    random: realRandom,
    shuffle: seededRandom(realRandom.uint32()),
    onEnd: () => void end(),
  });
  process.on('SIGTERM', () => void end());
  process.on('SIGINT', () => void end());
  process.on('uncaughtException', (error) => {
    log.error('this is a bug; the daemon starts the process again', { error, stack: error.stack });
    process.exit(1);
  });
  // Kill the old process as late as possible: DNS is down until the daemon has sent the records.
  if (killStale({ socket: socketPath, pid: pidPath })) log.info('ended the previous DNS process');
  await server.start();
  sayReady();
  log.info('taking orders', { socket: socketPath, pid: process.pid });
}

function sayReady(): void {
  const fd = Number(process.env['TSCLUSTER_READY_FD'] ?? 0);
  if (fd <= 2) return;
  writeSync(fd, '\n');
  closeSync(fd);
}
