/** `tscluster dev`: the cluster of this user, for as long as this process lives. */
import { createWriteStream } from 'node:fs';
import { join } from 'node:path';
import { assertUnused } from '../api/index.ts';
import { onBrokenInvariant } from '../lib/assert.ts';
import { ClusterError } from '../lib/errors.ts';
import { realClock, realRandom, terminalLog } from '../lib/real.ts';
import { DevCluster } from './cluster.ts';
import { controlServer } from './control.ts';
import { controlSocket, home, makeHome, removeHome } from './home.ts';

const endingSignals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/**
 * Runs the cluster, and resolves when a signal has ended it and its files are removed. Calls
 * `onReady` once every node is ready. Errors: `failed_precondition` if this user already runs a
 * cluster.
 */
export async function runDevCluster(nodes: number, onReady: (cluster: DevCluster) => void): Promise<void> {
  await assertUnused(controlSocket).catch((cause) => {
    throw new ClusterError('failed_precondition', 'your dev cluster runs already: end it with Ctrl-C where it runs', {
      cause,
    });
  });
  const ended = Promise.withResolvers<void>();
  onBrokenInvariant(ended.reject);
  // A signal may arrive twice: npm forwards what its whole process group received.
  for (const signal of endingSignals) process.on(signal, () => ended.resolve());
  const names = Array.from({ length: nodes }, (_, at) => `n${at + 1}`);
  await makeHome(['cables', ...names]);
  const forming = DevCluster.form({
    dir: home,
    nodes,
    clock: realClock,
    random: realRandom,
    logOf: (node) => terminalLog(new Set(), 'daemon', createWriteStream(join(home, node, 'daemon.log'))),
    onFatal: ended.reject,
  });
  const control = controlServer(forming).listen(controlSocket);
  try {
    const cluster = await Promise.race([forming, ended.promise]);
    if (cluster !== undefined) onReady(cluster);
    await ended.promise;
  } finally {
    control.close();
    control.closeAllConnections();
    await forming.then((cluster) => cluster.close()).catch(() => {});
    await removeHome();
  }
}
