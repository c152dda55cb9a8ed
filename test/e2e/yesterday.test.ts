/** What a customer reports is found by its time, long after. The tests share a cluster, in this order. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { isAll } from '../support/tier.ts';
import { beCalm, formCluster, running } from './cluster.ts';
import { Hosts, must, until } from './hosts.ts';
import { lacksPostgres, Product, serveProductImages } from './product.ts';
import { askShop, shopHost } from './visitor.ts';

/** Even the smaller number of requests is more than one answer holds. */
const [deployCount, requestCount] = isAll ? [10, 100_000] : [1, 2_000];

describe.skipIf(lacksPostgres)('the past', () => {
  let hosts: Hosts;
  let period = '';
  let taskId = '';
  const cli = (line: string) => hosts.host(1).cli(line.split(' '));
  const ok = (line: string) => hosts.host(1).ok(line.split(' '));
  const listFiles = () => hosts.hosts.flatMap(({ dir }) => readdirSync(join(dir, 'data/worker/past-logs'))).join(' ');

  async function sendRequests(): Promise<void> {
    const to = ['--noproxy', '*', '--resolve', `${shopHost}:443:${hosts.host(1).address}`];
    for (let sent = 0; sent < requestCount; sent += 2_000)
      await must('curl', ['-sk', '--parallel', ...to, `https://${shopHost}/?[1-2000]`]);
  }

  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'tsyes', network: '10.96.191', count: 2 });
    await serveProductImages(hosts);
    await formCluster(hosts, 1);
    await hosts.host(1).ok([...beCalm, ...(isAll ? [] : ['--task-history-limit', '1'])]);
  });
  afterAll(() => hosts?.down());

  test('an error and a slow request outlast deploys, traffic and a reboot of each host', async () => {
    const product = new Product(hosts);
    const { address } = hosts.host(1);
    const deploy = async (number: number) => {
      await product.release(`v${number}`);
      expect(await product.deploy()).toMatchObject({ code: 0 });
    };
    await deploy(0);
    await product.awaitOpening([address]);
    [{ id: taskId }] = await running(hosts.host(1), 'shop_api');
    const since = new Date(Date.now() - 1_000).toISOString();
    expect((await askShop(address, '/api/error')).status).toBe(500);
    expect((await askShop(address, '/api/slow')).status).toBe(200);
    await expect.poll(async () => (await cli('service logs shop_api')).stderr).toContain('the basket is broken');
    period = `--since ${since} --until ${new Date().toISOString()}`;

    const deployAll = async () => {
      for (let number = 1; number <= deployCount; number++) await deploy(number);
    };
    await Promise.all([deployAll(), sendRequests()]);
    await expect.poll(listFiles).toContain(taskId);
    for (const host of hosts.hosts) await host.powerOff();
    await Promise.all(hosts.hosts.map((host) => host.powerOn()));
    await until('both nodes answer', async () => (await cli('stack logs --tail 0 shop')).code === 0 || undefined);

    const { code, stderr } = await cli(`stack logs ${period} shop`);
    expect(stderr).toMatch(
      new RegExp(`^shop_api\\.1\\.${taskId.slice(0, 12)}@n\\d +\\| error: the basket is broken`, 'm'),
    );
    expect(stderr).not.toMatch(/^WARNING/m);
    expect(code).toBe(0);
    for (const [line, found] of [
      [`route logs ${period} --status 500`, /^\S+ n1 \S+ GET shop.example.com\/api\/error 500 .*\n$/],
      [`route logs ${period} --slower-than 3s`, /GET shop.example.com\/api\/slow 200 \d{4,}ms \S+\n$/],
    ] as const)
      expect(await cli(line)).toEqual({ code: 0, stdout: expect.stringMatching(found), stderr: '' });
  });

  test("Docker's client, and a command without --since, see only the listed tasks", async () => {
    const docker = `docker -H unix://${hosts.host(1).socket} service logs --since 24h shop_api 2>&1`;
    expect((await must('sh', ['-c', docker])) + (await cli('service logs shop_api')).stderr).not.toContain('basket');
  });

  test('an answer that is cut says how to get the rest', async () => {
    const first = await cli('route logs --since 1d --status 200');
    const [, flag] = /n1 shows only its newest 1000 .* use (--until \S+)/.exec(first.stderr);
    const earlier = await ok(`route logs --since 1d --status 200 ${flag}`);
    expect(Date.parse(earlier.split(' ')[0])).toBeLessThan(Date.parse(first.stdout.split(' ')[0]));
  });

  test('--tail gives any number of requests, oldest first', async () => {
    const all = (await ok('route logs --status 200 --tail all')).trimEnd().split('\n');
    expect(all.length).toBeGreaterThan(1_001);
    const times = all.map((line) => line.split(' ')[0]);
    expect(times).toEqual(times.toSorted());
    expect(await cli('route logs --status 200 -n 1001')).toEqual({
      code: 0,
      stdout: `${all.slice(-1_001).join('\n')}\n`,
      stderr: '',
    });
  });

  test('the id that a request names leads to the log of its dropped task', async () => {
    const id = (await ok(`route logs ${period} --status 500`)).trimEnd().split(' ').at(-1);
    expect(await cli(`service logs ${id}`)).toMatchObject({ code: 0, stderr: expect.stringContaining('basket') });
  });

  test('removing a service deletes its logs, and the setting deletes the rest', async () => {
    await ok('service rm shop_api');
    await expect.poll(listFiles).not.toContain(taskId);
    expect(await cli('update --log-retention 169h')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('at most 168h'),
    });
    await ok('update --log-retention 0s');
    await expect.poll(listFiles).toBe('state.json state.json');
    expect(await cli(`route logs ${period}`)).toEqual({
      code: 0,
      stdout: '',
      stderr: expect.stringContaining('n1 no longer has all requests from before'),
    });
  });
});
