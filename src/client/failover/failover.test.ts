/** Scripted managers. `test/integration/slow/managers.test.ts` has real ones. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { describe, expect, type TestContext, test } from 'vitest';
import { runCommand } from '../../cli/testing/fake-daemon.ts';
import { splitAddresses } from '../address.ts';
import { createClient } from '../index.ts';
import { chooseStep } from './choice.ts';

/** `dies` takes the request of a command, and then breaks every connection. `hangs` falls silent instead. */
type Mood = 'well' | 'silent' | 'broken' | 'dies' | 'hangs' | 'worker' | 'cut-off' | 'rehearsal' | 'foreign';

async function startManager(mood: Mood, { onTestFinished }: TestContext) {
  const manager = { mood, url: '', calls: [] as string[] };
  const server = createServer(({ method, url, socket }, response) => {
    const path = url.replace(/^\/v1\.\d+|\?.*/g, '');
    const send = (body: unknown, status = 200) => response.writeHead(status).end(JSON.stringify(body));
    if (!['/info', '/nodes', '/_ping'].includes(path)) {
      manager.calls.push(`${method} ${path}`);
      if (manager.mood === 'dies') manager.mood = 'broken';
      if (manager.mood === 'hangs') manager.mood = 'silent';
    }
    if (manager.mood === 'silent') return;
    if (manager.mood === 'broken') return socket.destroy();
    const clusters = {
      worker: false,
      foreign: { ID: 'theirs' },
      rehearsal: { ID: 'copy', TsCluster: { RehearsalOf: 'ours' } },
    };
    if (path === '/info')
      return send({ Swarm: { NodeID: manager.url, Cluster: clusters[manager.mood] ?? { ID: 'ours' } } });
    if (['worker', 'cut-off'].includes(manager.mood)) return send({ message: manager.mood }, 503);
    if (path === '/events') return response.flushHeaders();
    return send(path === '/nodes' ? [{ ID: 'leader', ManagerStatus: { Leader: true } }] : []);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  manager.url = `tcp://127.0.0.1:${server.address().port}`;
  onTestFinished(() => server.close().closeAllConnections());
  return manager;
}

async function setUp(context: TestContext, ...moods: Mood[]) {
  const managers = await Promise.all(moods.map((mood) => startManager(mood, context)));
  const host = managers.map(({ url }) => url).join();
  const client = createClient({ host });
  context.onTestFinished(() => client.close());
  const run = (line: string, world = {}) => runCommand(line.split(' '), { env: { TSCLUSTER_HOST: host }, ...world });
  return { managers, client, run, calls: () => managers.map(({ calls }) => calls.join()) };
}

test('a list is split only before a scheme', () => {
  expect(splitAddresses('/a,/b,unix:///c,d, ssh://e,ssh://e')).toEqual(['/a,/b', 'unix:///c,d', 'ssh://e']);
});

test.each([' ', '\r', ',', ', \r\n'])('an address and a list may end in %j', (end) => {
  expect(splitAddresses(`ssh://a${end}`)).toEqual(['ssh://a']);
  expect(splitAddresses(`ssh://a${end},tcp://b:1${end}`)).toEqual(['ssh://a', 'tcp://b:1']);
});

test.each(['ssh://a@n1,n2', 'ssh://n1 ssh://n2', 'tcp://n1,n2', 'n1,n2'])('the error for %s shows a list', (host) => {
  expect(() => createClient({ host })).toThrow('ssh://user@host1,ssh://user@host2');
});

test.each([
  ['greeted unasked', 19_000, { action: 'wait' }],
  ['greeted unasked', 20_000, { action: 'ask-all' }],
  ['greeted ready', 20_000, { action: 'use', index: 1 }],
  ['greeted greeted', 60_000, { action: 'wait' }],
  ['greeted greeted', 120_000, { action: 'give-up' }],
  ['no-quorum greeted', 10_000, { action: 'wait' }],
  ['logged-in unasked', 2_500, { action: 'ask-all' }],
  ['silent logged-in needs-user', 2_000, { action: 'wait' }],
  ['silent unasked', 900, { action: 'wait' }],
  ['silent unasked', 1_000, { action: 'ask-all' }],
  ['silent ready', 1_000, { action: 'wait' }],
  ['silent silent ready', 1_500, { action: 'use', index: 2 }],
  ['ready unasked', 0, { action: 'use', index: 0 }],
  ['needs-user ready', 5_000, { action: 'prompt', index: 0 }],
  ['with-user ready', 5_000, { action: 'wait' }],
  ['silent needs-user needs-user', 1_500, { action: 'prompt', index: 1 }],
  ['no-quorum silent', 2_000, { action: 'wait' }],
  ['no-quorum silent', 3_000, { action: 'use', index: 0 }],
  ['rehearsal unreachable', 0, { action: 'use', index: 0 }],
  ['silent rehearsal', 30_000, { action: 'give-up' }],
])('with %s after %i ms, the step is %j', (states, elapsedMs, step) => {
  const statuses = states.split(' ').map((state) => ({ state }));
  expect(chooseStep({ statuses, elapsedMs })).toEqual(step);
});

describe.concurrent('several addresses', () => {
  test.for([
    ['silent', 'does not answer'],
    ['broken', 'cannot be used (socket hang up)'],
    ['worker', 'does not act as a manager'],
    ['cut-off', 'has no quorum'],
  ])('a write passes over a first one that is %s, and over a rehearsal', async ([mood, why], context) => {
    const { managers, run, calls } = await setUp(context, mood, 'rehearsal', 'well');
    const stderr = `Using ${managers[2].url}, because ${managers[0].url} ${why}.\n`;
    expect(await run('config rm a')).toMatchObject({ code: 0, stderr });
    expect(calls()).toEqual(['', '', 'DELETE /configs/a']);
  });

  test.for([
    ['well foreign', 'different clusters'],
    ['broken foreign well', 'different clusters'],
    ['rehearsal well', 'different clusters'],
    ['broken rehearsal', 'Cannot connect to any manager'],
  ])('%s: no command is sent', async ([moods, text], context) => {
    const { run, calls } = await setUp(context, ...moods.split(' '));
    expect(await run('config rm a')).toMatchObject({ code: 1, stderr: expect.stringContaining(text) });
    expect(calls().join('')).toBe('');
  });

  test('without a quorum, the first manager that answers is used', async (context) => {
    const { client, calls } = await setUp(context, 'broken', 'cut-off', 'cut-off');
    await expect(client.tasks.list()).rejects.toThrow('cut-off');
    expect(calls()).toEqual(['', 'GET /tasks', '']);
  });

  test('a read is repeated, but only in the same cluster', async (context) => {
    const { client, managers, calls } = await setUp(context, 'dies', 'well');
    expect(await client.tasks.list()).toEqual([]);
    [managers[0].mood, managers[1].mood] = ['foreign', 'broken'];
    await expect(client.tasks.list()).rejects.toThrow('This client began with cluster ours');
    expect(calls()[0]).toBe('GET /tasks');
  });

  test('a write whose outcome is unknown is not repeated', async (context) => {
    const { client, calls } = await setUp(context, 'dies', 'well');
    await expect(client.access.remove('a')).rejects.toThrow('The change may have been made');
    await client.tasks.list();
    expect(calls()).toEqual(['DELETE /tscluster/access/a', 'GET /tasks']);
  });

  test.for(['dies', 'hangs'])('a write after a read is sent once if its manager %s', async (mood, context) => {
    const { client, managers, calls } = await setUp(context, 'well', 'well');
    await client.tasks.list(); // the write reuses this connection
    managers.find((manager) => manager.calls.length > 0).mood = mood;
    await expect(client.access.remove('a')).rejects.toThrow('The change may have been made');
    expect(calls().sort()).toEqual(['', 'GET /tasks,DELETE /tscluster/access/a']);
  });

  test("a manager that falls silent hands its reads on, and ends its events, also a fork's", async (context) => {
    const { client, managers, calls } = await setUp(context, 'well', 'well');
    const fork = client.fork();
    let read: Promise<unknown> | undefined;
    const events = fork.changes(context.signal, () => {
      managers[0].mood = 'silent';
      read = client.tasks.list();
    });
    await expect(events.next()).rejects.toThrow('another manager is used');
    fork.close();
    expect(await read).toEqual([]);
    expect(calls()[1]).toBe('GET /tasks');
  });

  test('what is about one host never reaches another', async (context) => {
    const { client, run, calls } = await setUp(context, 'broken', 'well');
    for (const call of ['init', 'join', 'leave', 'unlock', 'forceNewCluster', 'recovery'])
      await expect(client.swarm[call]({})).rejects.toThrow('broke');
    expect((await run('swarm leave --force')).stderr).toMatch(/^Error: The connection .*\n$/);
    expect((await run('node update --availability drain self')).stderr).toContain("use the node's name");
    expect(calls()[1]).toBe('');
  });

  test('a single address says what it waits for, and how to name another', async (context) => {
    const { managers, run } = await setUp(context, 'silent');
    const [{ url }] = managers;
    let stderr = '';
    void run('service ls', { stderr: { write: (text) => (stderr += text) } });
    await context.expect.poll(() => stderr).toBe(`Waiting for the daemon at ${url}.\n`);
    managers[0].mood = 'broken';
    expect((await run('service ls')).stderr).toContain(`TSCLUSTER_HOST: ${url},tcp://HOST:PORT\n`);
  });
});
