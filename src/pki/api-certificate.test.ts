/** TLS itself, with each kind of certificate at each end. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { connect, createServer, type TLSSocket } from 'node:tls';
import { expect, test } from 'vitest';
import { issueAccessCertificate, issueApiCertificate } from './api-certificate.ts';
import { createRequest, generateKey, issueNodeCertificate } from './certificate.ts';
import { createAuthority } from './root.ts';

const now = Date.now();
const authority = createAuthority(now);
const keyPem = generateKey();
const common = { csrPem: createRequest(keyPem), clusterId: 'c'.repeat(25), now, lifeMs: 3600_000 };
const nodeId = 'n'.repeat(25);
const certificates = {
  worker: issueNodeCertificate(authority, { ...common, nodeId, role: 'worker' }),
  manager: issueNodeCertificate(authority, { ...common, nodeId, role: 'manager' }),
  access: issueAccessCertificate(authority, { ...common, id: 'a'.repeat(25) }),
  api: issueApiCertificate(authority, {
    ...common,
    nodeId,
    names: ['127.0.0.1', '::1', 'host1.example', 'swarm-manager', 'SWARM-worker'],
  }),
} as const;
type Kind = keyof typeof certificates;

/** Whether a client that dials `servername` accepts the server, and the server the client. */
async function handshake(server: Kind, client: Kind, servername: string): Promise<string> {
  const ca = authority.certPem;
  const listener = createServer({
    ca,
    cert: certificates[server],
    key: keyPem,
    requestCert: true,
    rejectUnauthorized: false,
  });
  listener.listen(0, '127.0.0.1');
  await once(listener, 'listening');
  const { port } = listener.address() as AddressInfo;
  const accepted = once(listener, 'secureConnection') as Promise<[TLSSocket]>;
  const isAddress = /^[\d.:]+$/.test(servername);
  const socket = connect({
    port,
    host: '127.0.0.1',
    ca,
    cert: certificates[client],
    key: keyPem,
    ...(isAddress ? {} : { servername }),
  });
  const outcome = await once(socket, 'secureConnect').then(
    async () => ((await accepted)[0].authorized ? 'both accept' : 'server refuses'),
    (error: NodeJS.ErrnoException) => `client refuses: ${error.code}`,
  );
  accepted.catch(() => {});
  socket.destroy();
  listener.close();
  return outcome;
}

const wrongName = 'client refuses: ERR_TLS_CERT_ALTNAME_INVALID';
const wrongEnd = 'client refuses: INVALID_PURPOSE';

test.each<[string, Kind, Kind, string, string]>([
  ['access opens the API by its address', 'api', 'access', '127.0.0.1', 'both accept'],
  ['and by its name', 'api', 'access', 'host1.example', 'both accept'],
  ['a worker does not pass for an API by address', 'worker', 'access', '127.0.0.1', wrongName],
  ['nor by name', 'worker', 'access', 'host1.example', wrongName],
  [
    'nor does a manager with its certificate as a node, which outlives its demotion',
    'manager',
    'access',
    '::1',
    wrongName,
  ],
  ['nor does a holder of access', 'access', 'access', '127.0.0.1', wrongEnd],
  ['a holder of access does not pass for a manager to nodes', 'access', 'worker', 'swarm-manager', wrongEnd],
  ['nor does an API, whatever its host is called', 'api', 'worker', 'swarm-manager', wrongName],
  ['nor is an API a client of anyone', 'manager', 'api', 'swarm-manager', 'server refuses'],
])('%s', async (_, server, client, servername, outcome) => {
  expect(await handshake(server, client, servername)).toBe(outcome);
});
