/**
 * A manager's port in a process of its own, so that its memory can be measured: it reports its
 * address, then its memory use on request.
 */
import { realClock } from '../../src/lib/real.ts';
import { tuneV8 } from '../../src/node/daemon/v8-flags.ts';
import type { TlsIdentity } from '../../src/rpc/credentials.ts';
import type { ManagerService } from '../../src/rpc/port.ts';
import { RpcServer } from '../../src/rpc/server.ts';

tuneV8();

const service = {
  session: (stream, caller) =>
    stream.onMessage(() => stream.send({ kind: 'welcome', session: caller.nodeId, heartbeatMs: 1000 })),
} satisfies Partial<ManagerService> as unknown as ManagerService;

process.once('message', (identity: TlsIdentity) => {
  const server = new RpcServer({
    service,
    identity,
    clusterId: 'c',
    callerRoleOf: ({ role }) => role,
    clock: realClock,
  });
  void server.listen('127.0.0.1:0').then((port) => process.send?.(port));
  process.on('message', () => process.send?.(process.memoryUsage.rss()));
});
