import { expect, test } from 'vitest';
import { freePort } from '../../lib/testing/free-port.ts';
import { addresses, host, initRequest, until } from '../testing/host.ts';

// Left to choose, these daemons would take the address of their settings, 127.0.0.1.
test('a node that has joined keeps its address, although it would now choose another', async () => {
  const [manager, worker] = [await host(), await host()];
  const port = await freePort();
  manager.addr = `127.0.0.2:${port}`;
  await manager.node.init({ ...initRequest, listenAddr: manager.addr, advertiseAddr: manager.addr });
  await worker.join(manager, 'worker', '127.0.0.3');
  const readAddresses = async () => {
    const listNodes = () => [...(manager.node.manager()?.view.list('node') ?? [])];
    await until(() => listNodes().filter(({ status }) => status.state === 'ready').length === 2);
    return [manager, worker].map(({ node }) => listNodes().find(({ id }) => id === node.info().nodeId)?.status.addr);
  };
  expect(await readAddresses()).toEqual(['127.0.0.2', '127.0.0.3']);
  await worker.restart();
  await worker.join(manager, 'worker');
  await manager.restart();
  await until(
    () =>
      manager.node
        .manager()
        ?.members()
        .some(({ leader }) => leader) === true,
  );
  await manager.node.recover(addresses);
  expect(await readAddresses()).toEqual(['127.0.0.2', '127.0.0.3']);
  expect([manager, worker].map(({ node }) => node.info().nodeAddr)).toEqual(['127.0.0.2', '127.0.0.3']);
});
