/** A client that knows three real managers, on `tscluster dev`. Each test continues the last. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { runCommand } from '../../../src/cli/testing/fake-daemon.ts';
import { createClient } from '../../../src/client/index.ts';
import { realClock } from '../../../src/lib/real.ts';
import { watchCluster } from '../../../src/presentation/watch.ts';
import { beCalm, nodeTable } from '../../e2e/cluster.ts';
import { DevHosts } from '../../e2e/dev.ts';

let dev: DevHosts;
let host: string;
const cli = (line: string, world = {}) =>
  runCommand(line.split(' '), { env: { TSCLUSTER_HOST: host }, clock: realClock, ...world });
const ok = (line: string) => dev.hosts[1].ok(line.split(' '));
const create = (words: string) => `service create --update-monitor 1ms --name ${words}`;
const drain = (words: string, world = {}) => cli(`node update --availability drain --detach=false ${words}`, world);
const ended = (code: number, text: string) => ({ code, stderr: expect.stringContaining(text) });

beforeAll(async () => {
  dev = await DevHosts.up(3);
  host = dev.hosts.map(({ socket }) => `unix://${socket}`).join();
  await dev.hosts[0].ok(beCalm);
});
afterAll(() => dev?.down('SIGKILL'));

test('a drain says what stays, and ends well once all has left', async () => {
  await ok(create('db --constraint node.hostname==n3 --mount source=data,target=/data redis'));
  await ok(create('gone --constraint node.hostname==n3 --mount source=left,target=/left redis'));
  await ok('service rm gone');
  await ok(create('agent --mode global --mount source=cache,target=/cache nginx'));
  await expect.poll(async () => (await cli('volume move --dry-run data n2')).stderr).toContain('db.1');
  expect(await drain('--timeout 1ms n3')).toMatchObject(ended(1, '  volume "data" of db.1\n'));
  expect(await drain('n3')).toMatchObject(ended(1, 'gets no further. Still on the node:\n  volume "data" of db.1\nIt'));
  await ok('service update -d --constraint-rm node.hostname==n3 --constraint-add node.hostname==n2 db');
  expect(await drain('n3')).toMatchObject(
    ended(0, 'no task waits for them: cache, left\nNode n3 may be switched off.\n'),
  );
  expect(await ok('volume ls -f name=data --format {{.Node}}:{{.HomeOf}}')).toBe('n2:db.1\nn3:\n');
  expect(await ok('node ps n3')).not.toContain('Running');
  expect(await cli('node update --detach=false n3')).toMatchObject(ended(1, 'waits only for a drain'));
});

test('a wait and a live view outlast the first manager', async ({ signal }) => {
  const client = createClient({ host });
  const states = watchCluster(client, realClock, signal);
  onTestFinished(() => client.close());
  await states.next();
  let stderr = '';
  const waiting = cli(create('late --constraint node.labels.go==1 nginx'), {
    stderr: { write: (text) => (stderr += text) },
  });
  await expect.poll(() => stderr).toContain('0 out of 1');
  await ok('dev stop n1');
  await expect.poll(() => cli('node update --label-add go=1 n2')).toMatchObject(ended(0, 'n1.sock cannot be used'));
  expect((await waiting).code, stderr).toBe(0);
  expect(stderr).toContain('Using unix:');
  await ok(create('later -d nginx'));
  for await (const { services } of states) if (services.size === 4) break;
  expect(client.address).not.toBe(client.addresses[0]);
});

test('logs name the missing node, and a drain does not give up the quorum', async () => {
  expect(await cli('service logs agent')).toMatchObject(ended(1, 'node n1 is not available'));
  await expect.poll(() => drain('n3')).toMatchObject(ended(1, 'no quorum without it'));
});

test('a manager that is cut off is passed over', async () => {
  await ok('dev start n1');
  await expect.poll(() => nodeTable(dev.hosts[0])).toHaveLength(3);
  await ok('dev cut n1');
  await expect.poll(() => cli('service ls')).toMatchObject(ended(0, 'n1.sock has no quorum'));
  expect(await cli('service rm late')).toMatchObject({ code: 0 });
});
