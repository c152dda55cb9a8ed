/** What many connections at once do to a manager's port. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:tls';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { realClock } from '../../../src/lib/real.ts';
import { createRequest, generateKey, issueNodeCertificate } from '../../../src/pki/certificate.ts';
import { createAuthority } from '../../../src/pki/root.ts';
import { rights } from '../../../src/rpc/callers.ts';
import { GrpcDialer } from '../../../src/rpc/client.ts';
import type { TlsIdentity } from '../../../src/rpc/credentials.ts';
import { managerMethods } from '../../../src/rpc/services.ts';

const root = createAuthority(Date.now());
const keyPem = generateKey();
const csrPem = createRequest(keyPem);

function identity(nodeId: string, role: 'manager' | 'worker'): TlsIdentity {
  const request = { csrPem, nodeId, role, clusterId: 'c', now: Date.now(), lifeMs: 3600_000 };
  return { caPem: root.certPem, certPem: issueNodeCertificate(root, request), keyPem };
}

let manager: ChildProcess;
let port: number;
const closing: (() => void)[] = [];

beforeEach(async () => {
  // The limit of the young generation is the daemon's.
  const execArgv = ['--max-semi-space-size=4', '-C', 'source'];
  manager = fork(fileURLToPath(new URL('../crowd-server.ts', import.meta.url)), { execArgv });
  port = await ask<number>(identity('m1', 'manager'));
});
afterEach(() => {
  for (const close of closing.splice(0)) close();
  manager.kill();
});

async function ask<T>(question: object): Promise<T> {
  const answer = once(manager, 'message');
  manager.send(question);
  return (await answer)[0] as T;
}

const megabytes = async () => (await ask<number>({})) / 2 ** 20;

/** As an agent does: it tries until the manager answers. */
async function heartbeat(nodeId: string): Promise<void> {
  const dialer = new GrpcDialer(identity(nodeId, 'worker'), realClock);
  for (let answered = false; !answered;) {
    const peer = dialer.dial(`127.0.0.1:${port}`);
    const stream = peer.openSession();
    answered = await new Promise((resolve) => {
      stream.onMessage(() => resolve(true));
      stream.onClose(() => resolve(false));
      stream.send({ kind: 'beat' });
    });
    peer.close();
  }
}

/** A message that never ends: its last byte is missing. */
function endless(bytes: number): Buffer {
  const body = Buffer.alloc(bytes + 4, '{},');
  body.writeUInt8(0, 0);
  body.writeUInt32BE(bytes, 1);
  return body;
}

/** Begins as many calls as the manager lets it, and sends as much of `body` as it takes. */
async function flood(path: string, body: Buffer): Promise<void> {
  const tls = { rejectUnauthorized: false, ALPNProtocols: ['h2'] };
  const connection = connectHttp2(`https://127.0.0.1:${port}`, {
    createConnection: () => connect({ host: '127.0.0.1', port, ...tls }),
  });
  closing.push(() => connection.destroy());
  connection.on('error', () => {});
  await Promise.race([once(connection, 'remoteSettings'), once(connection, 'close')]);
  for (let calls = 0; calls < 10 && !connection.destroyed; calls += 1) {
    const call = connection.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc' });
    call.on('error', () => {});
    call.write(body);
  }
}

test('a hundred hostile connections of unidentified callers cost a manager less than 50 MB, and nodes still reach it', async () => {
  // A manager that runs for a while has the heap that its nodes need.
  for (let at = 0; at < 100; at += 1) await heartbeat(`w${at}`);
  const before = await megabytes();
  const [allowed, tooLong] = [endless(rights.unidentified.messageBytesMax), endless(16 << 20)];
  const grown: number[] = [];
  for (let at = 0; at < 100; at += 1) {
    await flood(managerMethods.issueCertificate.path, at % 2 === 0 ? allowed : tooLong);
    if (at % 10 === 9) await heartbeat('w1');
    grown.push((await megabytes()) - before);
  }
  expect(Math.max(...grown)).toBeLessThan(50);
});

test('five hundred nodes behind one address all have a session at the same time', async () => {
  const connected = new Set<string>();
  let isOver = false;
  closing.push(() => void (isOver = true));
  /** Ends with the first answer. A node whose session ends connects again, as agents do. */
  const connectNode = (nodeId: string) =>
    new Promise<void>((resolve) => {
      const peer = new GrpcDialer(identity(nodeId, 'worker'), realClock).dial(`127.0.0.1:${port}`);
      closing.push(() => peer.close());
      const stream = peer.openSession();
      stream.onMessage(() => {
        connected.add(nodeId);
        resolve();
      });
      stream.onClose(() => {
        connected.delete(nodeId);
        peer.close();
        if (!isOver) void connectNode(nodeId).then(resolve);
      });
      stream.send({ kind: 'beat' });
    });
  // A few at a time: here one process does the cryptography of all nodes.
  for (let first = 0; first < 500; first += 20)
    await Promise.all(Array.from({ length: 20 }, (_, at) => connectNode(`w${first + at}`)));
  await vi.waitFor(() => expect(connected.size).toBe(500), { timeout: 600_000 });
});
