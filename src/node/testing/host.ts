/** Real nodes on the loopback interface, on simulated containers. For tests. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { type Clock, sleep } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { ClusterError } from '../../lib/errors.ts';
import { silentLog } from '../../lib/log.ts';
import { realClock, realRandom } from '../../lib/real.ts';
import { freePort } from '../../lib/testing/free-port.ts';
import type { Internet } from '../../manager/internet.ts';
import { MemoryTaskDisk } from '../../worker/agent/tasks/task-db.ts';
import { MemoryExecutor } from '../../worker/executor/memory.ts';
import { ClusterNode } from '../member/cluster-node.ts';

/**
 * Creates a node with its own directory and port on the loopback interface; `restart` acts as a
 * restart of its daemon.
 */
export async function host(ip = '127.0.0.1', port?: number, internet?: Internet) {
  const dataDir = await mkdtemp(join(tmpdir(), 'cluster-node-'));
  const addr = `${ip}:${port ?? (await freePort())}`;
  const disk = new MemoryTaskDisk();
  const warnings: string[] = [];
  const executor = new MemoryExecutor({ clock: realClock, random: realRandom });
  const make = (clock: Clock = realClock) =>
    new ClusterNode({
      dataDir,
      listenAddr: addr,
      advertiseAddr: addr,
      clock,
      random: realRandom,
      log: { ...silentLog, warn: (message) => void warnings.push(message) },
      worker: { executor, openTaskDb: () => disk.open() },
      ...defined({ internet }),
      machine: {
        hostname: 'h',
        version: '0',
        os: 'linux',
        architecture: 'x86_64',
        kernel: '0',
        cpus: 1,
        memoryBytes: 1,
        dataDir,
        runtime: { name: 'fake', version: '0', snapshotter: 'fake' },
        registryMirrors: [],
        insecureRegistries: [],
      },
      resolveImage: async () => {
        throw new ClusterError('unimplemented', 'no registry here');
      },
      login: async () => {},
      onFatal: () => {},
    });
  const self = {
    addr,
    dataDir,
    warnings,
    executor,
    identityPath: join(dataDir, 'identity.json'),
    node: make(),
    init: () => self.node.init(initRequest),
    join: async (to: { node: ClusterNode; addr: string }, role: 'manager' | 'worker', advertiseAddr = '') => {
      const joinToken = to.node.manager()?.view.cluster()?.rootCa.joinTokens[role] ?? '';
      return self.node.join({ ...addresses, advertiseAddr, remoteAddrs: [to.addr], joinToken, availability: '' });
    },
    restart: async (clock?: Clock, whileDown: () => Promise<unknown> = async () => {}) => {
      await self.node.stop();
      await whileDown();
      self.node = make(clock);
      await self.node.start();
    },
  };
  onTestFinished(async () => {
    await self.node.stop();
    await rm(dataDir, { recursive: true, force: true });
  });
  return self;
}

export const addresses = { listenAddr: '', advertiseAddr: '' };
/** Shortens a new manager's wait for a leader from 15 s to 1 s. */
export const hurried: Clock = { ...realClock, timer: (ms, run) => realClock.timer(ms === 15_000 ? 1_000 : ms, run) };
export const initRequest = { ...addresses, availability: '', spec: {} };

/** This limit only guards against hangs. */
const limitMs = 120_000;

export async function until(what: () => boolean): Promise<void> {
  const end = realClock.monotonic() + limitMs;
  while (!what()) {
    if (realClock.monotonic() > end) throw new Error('it never came true');
    await sleep(realClock, 20);
  }
}
