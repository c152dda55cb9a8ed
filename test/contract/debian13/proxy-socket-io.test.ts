/** socket.io begins with several plain requests, which must all reach the task that has its session. */
import { Agent, createServer } from 'node:http';
import { connect } from 'node:net';
import { Server } from 'socket.io';
import { io } from 'socket.io-client';
import { expect, onTestFinished, test } from 'vitest';
import { WebSocketServer } from 'ws';
import { listen, Rig } from '../proxy-rig.ts';

test('on a sticky route, twenty clients reach three replicas through two proxies in turn', async () => {
  const proxies = [await Rig.up(), await Rig.up()];
  const web = [1, 2, 3];
  let port = 0;
  for (const task of web) {
    const server = createServer();
    // Under the tests' import conditions, socket.io does not find this default itself.
    new Server(server, { wsEngine: WebSocketServer }).on('connection', (socket) =>
      socket.on('who', (answer) => answer(task)),
    );
    port = await listen(server, port, `127.0.1.${task}`);
  }
  for (const rig of proxies) await rig.apply([rig.site('a.test', { port, secure: false, sticky: true })], { web });
  const askWho = async (client: number) => {
    let turn = client;
    const createConnection = () =>
      connect({ host: '127.0.0.1', port: proxies[turn++ % 2].ports.http, localAddress: `127.0.2.${client + 1}` });
    const socket = io('http://a.test', { agent: Object.assign(new Agent(), { createConnection }) });
    onTestFinished(() => void socket.close());
    await new Promise((resolve, reject) => {
      socket.on('connect_error', reject).on('disconnect', reject);
      socket.io.engine.on('upgrade', resolve).on('upgradeError', reject);
    });
    return socket.emitWithAck('who');
  };
  const tasks = await Promise.all(Array.from({ length: 20 }, (_, client) => askWho(client)));
  expect(new Set(tasks)).toEqual(new Set(web));
});
