/** A manager that has fallen behind gets the leader's snapshot, with real daemons. */
import { randomBytes } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from 'vitest';
import { createClient } from '../../../src/client/index.ts';
import { formCluster, leaderOf } from '../cluster.ts';
import { configNames, untilManagers } from '../disasters.ts';
import { Hosts, until } from '../hosts.ts';

let hosts: Hosts;
afterAll(() => hosts?.down());

test('the leader stays after the receiver of its snapshot is killed, and sends it again', async () => {
  hosts = await Hosts.up({ prefix: 'tssnp', network: '10.96.19', count: 3 });
  await formCluster(hosts, 3);
  const [leader, other, receiver] = hosts.hosts;
  const client = createClient({ socketPath: leader.socket });
  const { Spec, Version } = await client.swarm.inspect();
  const Raft = { ...Spec.Raft, SnapshotInterval: 10, LogEntriesForSlowFollowers: 1 };
  await client.swarm.update({ ...Spec, Raft }, { version: Version.Index });
  await receiver.stop();
  // 16 MB are more than a connection buffers, so the leader waits for the receiver when that dies.
  for (let count = 0; count < 50; count++)
    await client.configs.create({ Name: `c${count}`, Labels: {}, Data: randomBytes(400_000).toString('base64') });

  const starting = receiver.start().catch(() => {});
  const listSnapshots = () => readdirSync(join(receiver.dir, 'data/raft/snapshots'));
  await until('the transfer begins', async () => listSnapshots().find((name) => name.endsWith('.part')));
  await receiver.stop('SIGKILL');
  await starting;
  expect(listSnapshots()).toContainEqual(expect.stringMatching(/\.part$/));

  // A daemon at rest collects its garbage within a minute, and an open file among that would end it.
  await sleep(120_000);
  expect(leader.alive).toBe(true);
  expect((await leaderOf(hosts, other)).name).toBe(leader.name);
  await other.ok(['config', 'create', 'after', '-'], 'x');

  await receiver.start();
  await untilManagers(leader, 3);
  await expect.poll(() => configNames(receiver)).toHaveLength(51);
});
