/** Long requests through the routes while tasks come and go. The client is curl, which repeats if invited. */
import { createHash, randomBytes, randomUUID } from 'node:crypto';
import { beforeAll, expect, test } from 'vitest';
import { containers, running } from '../../e2e/cluster.ts';
import { execute, type Host } from '../../e2e/hosts.ts';
import { audit, type Entry } from '../ledger.ts';
import { change } from '../stacks.ts';
import { runApps } from '../steps.ts';

const apps = runApps({ prefix: 'apc', network: '10.204.3' }, ['orders']);
const base = 'https://orders.internal';
const booked = new Map<string, string>();

/** `failed`: the client knows. `damaged`: it has taken a wrong answer for a whole one. */
type Outcome = 'whole' | 'damaged' | `failed: ${string}`;

/** A first request leaves a kept connection, as in a browser. */
async function curl(
  via: Host,
  args: readonly string[],
  isWhole: (body: string) => boolean,
  input = '',
): Promise<Outcome> {
  const common = ['-fsSk', '--noproxy', '*', '--connect-to', `::${via.address}:`];
  const { code, stdout, stderr } = await execute(
    'curl',
    [...common, '-o', '/dev/null', base, '--next', ...common, ...args],
    { input },
  );
  if (code !== 0 || stderr !== '') return `failed: ${stderr.trim()}`;
  return isWhole(stdout) ? 'whole' : 'damaged';
}

const requests = {
  async order(via: Host, seconds: number, reference = randomUUID()) {
    const body = JSON.stringify({ reference, item: 'tea', receipt_seconds: seconds });
    const outcome = await curl(via, ['--json', body, `${base}/orders`], (answer) => answer.includes('release'));
    if (outcome === 'whole') booked.set(reference, 'tea');
    return outcome;
  },
  upload(via: Host, seconds: number) {
    const body = randomBytes(seconds * 50_000).toString('hex');
    const sum = createHash('sha256').update(body).digest('hex');
    const args = ['--limit-rate', '100k', '--data-binary', '@-', `${base}/checksums`];
    return curl(via, args, (answer) => answer === sum, body);
  },
  download(via: Host, seconds: number) {
    return curl(via, [`${base}/report?lines=${seconds * 10}`], (answer) => answer.endsWith('end\n'));
  },
};

/** Each kind of request is open at each proxy all the time. Counts the outcomes. */
async function during(work: () => Promise<unknown>): Promise<Record<string, number>> {
  const counts: Record<string, number> = {};
  const done = new AbortController();
  const lanes = apps.site.reachable.flatMap((via) =>
    Object.entries(requests).map(async ([kind, send]) => {
      while (!done.signal.aborted) {
        const key = `${kind} ${await send(via, 3)}`;
        counts[key] = (counts[key] ?? 0) + 1;
      }
    }),
  );
  await Promise.all([work().finally(() => done.abort()), ...lanes]);
  console.log(counts);
  return counts;
}

const orders = async (): Promise<Entry[]> => JSON.parse(await apps.site.ask(`${base}/orders`));

async function expectNoLoss(work: () => Promise<unknown>): Promise<void> {
  expect(Object.keys(await during(work)).toSorted()).toEqual(['download whole', 'order whole', 'upload whole']);
  expect(audit('orders', booked, await orders())).toEqual([]);
}

// With SIGTERM, gunicorn would finish its requests, whether the cluster waits for them or not.
beforeAll(async () => {
  const deploy = { replicas: 3, update_config: { order: 'start-first', parallelism: 0, monitor: '1s' } };
  await apps.site.deploy('orders', change('web', { stop_signal: 'SIGKILL', deploy }));
});

test('20 updates lose no order, upload or download', () =>
  expectNoLoss(async () => {
    for (let count = 0; count < 20; count++) await apps.site.manager.ok(['service', 'update', '--force', 'orders_web']);
  }));

test('a drain loses none', async ({ onTestFinished }) => {
  const { site } = apps;
  // Orders would fail while their database moves.
  const [database] = await site.hostsOf('orders_db');
  const { name } = (await site.hostsOf('orders_web')).find((host) => host !== database);
  onTestFinished(async () => void (await site.manager.ok(['node', 'update', '--availability', 'active', name])));
  await expectNoLoss(async () => {
    await site.manager.ok(['node', 'update', '--availability', 'drain', name]);
    const tasks = () => site.manager.ok(['node', 'ps', '--format', '{{.Name}} {{.CurrentState}}', name]);
    await expect.poll(tasks).not.toMatch(/orders_web\S* Running/);
  });
});

test('a killed task books no order twice, and its cut answers are errors', async () => {
  const { site } = apps;
  await site.settled();
  const [task] = await running(site.manager, 'orders_web');
  const host = site.reachable.find(({ name }) => name === task.node);
  const [, pid] = [...(await containers(site.hosts, host))].find(([id]) => id.startsWith(task.id));
  // So many that each task has some of each kind.
  const vias = Array.from({ length: 24 }, (_, at) => site.reachable[at % 3]);
  const downloads = vias.map((via) => requests.download(via, 30));
  const uploads = vias.slice(0, 6).map((via) => requests.upload(via, 15));
  const placed = vias.map((via, at) => requests.order(via, 30, `killed-${at}`));
  await expect.poll(async () => (await orders()).filter(([key]) => key.startsWith('killed-'))).toHaveLength(24);
  process.kill(pid, 'SIGKILL');

  const kinds = async (outcomes: Promise<Outcome>[]) => [...new Set(await Promise.all(outcomes))].toSorted();
  expect(await kinds(placed)).toEqual([expect.stringMatching(/^failed: .* 502/), 'whole']);
  expect(new Set((await kinds(downloads)).map((one) => one.split(':')[0]))).toEqual(new Set(['failed', 'whole']));
  expect(await kinds(uploads)).not.toContain('damaged');
  expect(audit('orders', booked, await orders())).toEqual([]);
  expect(await site.manager.ok(['route', 'logs', '--status', '502'])).toContain('without an answer');
});
