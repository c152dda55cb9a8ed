import { expect, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { realClock } from '../../lib/real.ts';
import { createRequest, generateKey, issueNodeCertificate } from '../../pki/certificate.ts';
import { createAuthority } from '../../pki/root.ts';
import type { CallerRole } from '../../rpc/callers.ts';
import type { ManagerService } from '../../rpc/port.ts';
import { RpcServer } from '../../rpc/server.ts';
import { withdraw } from './admission.ts';

const root = createAuthority(Date.now());

function identity(nodeId: string, role: 'manager' | 'worker') {
  const keyPem = generateKey();
  const subject = { csrPem: createRequest(keyPem), nodeId, role, clusterId: 'c' };
  const certPem = issueNodeCertificate(root, { ...subject, now: Date.now(), lifeMs: 3600_000 });
  return { caPem: root.certPem, certPem, keyPem };
}

test('a node that removes itself gets a response, although the removal closes its connections', async () => {
  let callerRole: CallerRole = 'worker';
  const service = {
    withdraw: async ({ nodeId }: { readonly nodeId: string }) => {
      callerRole = 'removed node';
      server.recheck(nodeId);
      return {};
    },
  } as unknown as ManagerService;
  const callerRoleOf = () => callerRole;
  const options = { service, identity: identity('m1', 'manager'), clusterId: 'c', callerRoleOf, clock: realClock };
  const server = new RpcServer(options);
  const addr = `127.0.0.1:${await server.listen('127.0.0.1:0')}`;
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (message: string) => void warnings.push(message) };
  const addresses = { listenAddr: addr, advertiseAddr: addr, managers: [{ nodeId: 'm1', addr }] };
  await withdraw({ format: 1, ...identity('w1', 'worker'), ...addresses }, { clock: realClock, log });
  expect([callerRole, ...warnings]).toEqual(['removed node']);
  server.close();
});
