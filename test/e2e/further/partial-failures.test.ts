/** Real proxies and a real kill for lack of memory. `test/sim/partial-failures.test.ts` has the cases. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Messages } from '../../apps/messages.ts';
import { beCalm, formCluster, running } from '../cluster.ts';
import { execute, Hosts, until } from '../hosts.ts';
import { serveLocalImages } from '../images.ts';

let hosts: Hosts;
const messages = new Messages();

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tspar', network: '10.96.181', count: 2 });
  await serveLocalImages(hosts);
  await formCluster(hosts, 1);
  await hosts.host(1).ok([...beCalm, '--route-nodes', 'node.platform.os==linux']);
  await messages.listen({ hosts, manager: hosts.host(1) });
});
afterAll(() => {
  messages.close();
  return hosts?.down();
});

test('errors on two proxies and one kill for lack of memory reach the chat and doctor', async () => {
  const manager = hosts.host(1);
  const create = (flags: string, script: string) =>
    manager.ok([...`service create -d --stop-grace-period 0s ${flags} busybox sh -c`.split(' '), script]);
  await create('--name web --route a.test:80,tls=off', 'echo hello >/index.html; exec httpd -f -h /');
  await create(
    '--name leak --limit-memory 32M --mount source=once,target=/d',
    '[ -e /d/ran ] && exec sleep 9999; touch /d/ran; exec tail /dev/zero',
  );
  await until('web runs', async () => (await running(manager, 'web'))[0]);
  const ask = (host: number, method: string, count: number) =>
    execute('curl', ['-s', '-X', method, '-H', 'Host: a.test', `http://${hosts.host(host).address}/?[1-${count}]`]);
  const readFaults = async () => {
    await Promise.all([ask(1, 'GET', 20), ask(2, 'GET', 5), ask(2, 'POST', 3)]); // httpd answers POST with 501
    return messages.problems.filter((line) => /web|a\.test|leak/.test(line)).toSorted();
  };
  const faults = [
    expect.stringMatching(/^warning: leak\.1 was killed for lack of memory on node n\d: its limit was 32MiB$/),
    'warning: route a.test has answered over 5% of its requests with 5xx in the last 5 minutes',
  ];
  await expect.poll(readFaults, { interval: 2_000, timeout: 240_000 }).toEqual(faults);
  const { stdout } = await manager.cli(['doctor']);
  expect(stdout).toContain('leak.1 was killed for lack of memory');
  expect(stdout).toContain('route a.test has answered over 5%');
});
