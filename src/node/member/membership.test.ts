import { expect, test } from 'vitest';
import { freePort } from '../../lib/testing/free-port.ts';
import { addresses, host, initRequest, until } from '../testing/host.ts';

type Host = Awaited<ReturnType<typeof host>>;

const underlay = ({ node }: Host) => node.info().networks?.state.self?.underlay;

test('a manager works although nothing leads back to it from the address that it advertises', async () => {
  const one = await host();
  const advertiseAddr = `127.0.0.2:${await freePort()}`;
  const { nodeId } = await one.node.init({ ...initRequest, advertiseAddr });
  await until(() => one.node.manager()?.view.get('node', nodeId)?.status.state === 'ready');
  expect(one.node.manager()?.members()).toMatchObject([{ addr: advertiseAddr }]);
});

test("a worker that advertises its manager's address, as behind one router, still reaches the manager", async () => {
  const [one, two] = [await host(), await host()];
  await one.init();
  await two.join(one, 'worker', one.addr);
  expect(underlay(two)).toBe('127.0.0.1');
});

test('the data path address reaches all nodes, outlasts a restart, and changes with a repeated join', async () => {
  const [one, two] = [await host(), await host()];
  const { nodeId } = await one.node.init({ ...initRequest, dataPathAddr: '127.0.1.1' });
  const joinToken = one.node.manager()?.view.cluster()?.rootCa.joinTokens.worker ?? '';
  const join = (dataPathAddr: string) =>
    two.node.join({ ...addresses, dataPathAddr, remoteAddrs: [one.addr], joinToken, availability: '' });
  const worker = await join('127.0.1.2');
  const seen = (by: Host, id: string) => by.node.info().networks?.state.peers.get(id)?.underlay;
  expect([underlay(one), underlay(two), seen(two, nodeId)]).toEqual(['127.0.1.1', '127.0.1.2', '127.0.1.1']);
  expect(one.node.manager()?.view.get('node', worker.nodeId)?.status.addr).toBe('127.0.0.1');

  await join('127.0.1.3');
  await until(() => seen(one, worker.nodeId) === '127.0.1.3');
  await two.restart();
  await join('');
  await until(() => underlay(two) !== undefined);
  expect(underlay(two)).toBe('127.0.1.3');
});

test('a recovery keeps the data path address unless it names another', async () => {
  const one = await host();
  await one.node.init({ ...initRequest, dataPathAddr: '127.0.1.1' });
  await one.node.recover({ ...addresses, advertiseAddr: one.addr });
  expect(underlay(one)).toBe('127.0.1.1');
  await expect(one.node.recover({ ...addresses, dataPathAddr: '0.0.0.0' })).rejects.toMatchObject({ kind: 'invalid' });
  await one.node.recover({ ...addresses, dataPathAddr: '127.0.1.2' });
  expect(underlay(one)).toBe('127.0.1.2');
});

test('a node that stops refuses a halt, which would reach no container', async () => {
  const one = await host();
  await one.node.halt();
  await one.init();
  const stopped = one.node.stop();
  await expect(one.node.halt()).rejects.toThrow('The daemon is stopping');
  await stopped;
  await one.restart();
  await one.node.halt();
});

test("a recovery answers only when the manager's new address is stored", async () => {
  const one = await host();
  await one.init();
  for (let round = 0; round < 5; round++) {
    const advertiseAddr = `127.0.0.1:${await freePort()}`;
    await one.node.recover({ listenAddr: advertiseAddr, advertiseAddr });
    expect(one.node.manager()?.members()).toMatchObject([{ addr: advertiseAddr }]);
  }
});
