/** Node.js ends a process whose open file is garbage collected, so no transfer may leave one. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { credentials, Server, ServerCredentials } from '@grpc/grpc-js';
import { expect, onTestFinished, test } from 'vitest';
import { nodeRuntime, RaftNode } from '../../src/index.ts';
import { GrpcTransport, raftService } from '../../src/transport/grpc/index.ts';
import { createFileSnapshotStore, createWalLogStore, nodeFileSystem } from '../../src/wal/index.ts';

/** Far more than the buffers of a connection take, so the sender has to wait for its receiver. */
const megabytes = 16;
const patiently = { timeout: 60_000 };

const machine = {
  apply: (entries) => entries.map(() => 0),
  async *snapshot() {
    for (let count = 0; count < megabytes; count++) yield new Uint8Array(2 ** 20).fill(count);
  },
  async restore(_meta, chunks) {
    for await (const _ of chunks);
  },
};

/** The real disk. It lists its open files, and a large write waits for `disk.turn`. */
function watchDisk() {
  const disk = { open: new Set(), turn: Promise.resolve(), isWaiting: false };
  const open = async (path, mode) => {
    const file = await nodeFileSystem.open(path, mode);
    const [close, write] = [file.close.bind(file), file.write.bind(file)];
    disk.open.add(file);
    return Object.assign(file, {
      close: () => close().finally(() => disk.open.delete(file)),
      async write(position, bytes) {
        if (bytes.length > 10_000) {
          disk.isWaiting = true;
          await disk.turn;
        }
        return write(position, bytes);
      },
    });
  };
  return Object.assign(disk, { fileSystem: { ...nodeFileSystem, open } });
}

async function startNode(id, options) {
  const directory = mkdtempSync(join(tmpdir(), 'raft-files-'));
  const runtime = nodeRuntime;
  const transport = new GrpcTransport({ id, cluster: 'c1', runtime, credentials: credentials.createInsecure() });
  const server = new Server();
  const { definition, implementation } = raftService(transport);
  server.addService(definition, implementation);
  const port = await promisify(server.bindAsync.bind(server))('127.0.0.1:0', ServerCredentials.createInsecure());
  const disk = watchDisk();
  const node = await RaftNode.open({
    ...{ id, machine, transport, runtime, peers: new Map(), tickMs: 30, snapshotEveryEntries: 5, keepEntries: 0 },
    log: createWalLogStore({ directory: join(directory, 'log') }),
    snapshots: createFileSnapshotStore({ directory: join(directory, 'snapshots'), fileSystem: disk.fileSystem }),
    ...options,
  });
  onTestFinished(async () => {
    await node.close();
    server.forceShutdown();
    rmSync(directory, { recursive: true });
  });
  return { node, transport, server, disk, address: `127.0.0.1:${port}` };
}

/** Starts a leader, and a learner whose disk holds up the leader's snapshot after its first bytes. */
async function beginTransfer(options) {
  const bootstrap = { voters: [1], outgoing: [], learners: [], learnersNext: [], autoLeave: false };
  const [sender, receiver] = [await startNode(1, { bootstrap, ...options }), await startNode(2, {})];
  await expect.poll(() => sender.node.status().role, patiently).toBe('leader');
  for (let count = 0; count < 5; count++) await sender.node.propose(new Uint8Array(1));
  await expect.poll(() => sender.node.metrics().counters.snapshotsTaken, patiently).toBeGreaterThan(0);
  const turn = Promise.withResolvers();
  receiver.disk.turn = turn.promise;
  onTestFinished(() => turn.resolve());
  const peers = new Map([sender, receiver].map(({ address }, at) => [at + 1, address]));
  for (const { node } of [sender, receiver]) node.setPeers(peers);
  await sender.node.changeMembers({ transition: 'auto', ops: [{ op: 'learner', id: 2 }] });
  await expect.poll(() => receiver.disk.isWaiting, patiently).toBe(true);
  return { sender, receiver, turn };
}

const hasFailed = ({ node }) => node.metrics().counters.snapshotSendsFailed > 0;

test.each([
  ['the receiver dies', ({ receiver }) => receiver.server.forceShutdown()],
  ['the receiver is closed', ({ receiver }) => void receiver.node.close()],
  ["the receiver's disk is full", ({ turn }) => turn.reject(new Error('ENOSPC'))],
  ['the receiver loses its address', ({ sender }) => sender.node.setPeers(new Map())],
  ['the sender is closed', ({ sender }) => sender.node.close()],
  ['it stalls', ({ sender }) => expect.poll(() => hasFailed(sender), patiently).toBe(true), { snapshotStallMs: 2_000 }],
])('a snapshot transfer that ends because %s leaves no open file on either side', async (_, end, options) => {
  const transfer = await beginTransfer(options);
  const { sender, receiver, turn } = transfer;
  // The leader tries again, with other handles.
  const [sent, received] = [new Set(sender.disk.open), new Set(receiver.disk.open)];
  expect(received.size).toBe(1);
  await end(transfer);
  turn.resolve();
  const countOpen = () => ({
    sender: sent.intersection(sender.disk.open).size,
    receiver: received.intersection(receiver.disk.open).size,
  });
  await expect.poll(countOpen, patiently).toEqual({ sender: 0, receiver: 0 });
});
