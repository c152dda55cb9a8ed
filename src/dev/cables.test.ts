import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { Cables } from './cables.ts';

/** Three nodes; n2 answers everything with the same. */
const down = new Set<string>();
let dir: string;
let echo: Server;
let cables: Cables;
let addr: string;

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'cables-'));
  echo = createServer((socket) => socket.pipe(socket)).listen(0, '127.0.0.1');
  await once(echo, 'listening');
  addr = `127.0.0.1:${(echo.address() as AddressInfo).port}`;
  down.clear();
  cables = new Cables({ dir, names: new Map([[addr, 'n2']]), isConnected: (node) => !down.has(node) });
});

afterEach(async () => {
  cables.close();
  echo.close();
  await rm(dir, { recursive: true });
});

function dial(from: string): Socket {
  return connect(cables.routeOf(from)(addr).replace('unix:', '')).setEncoding('utf8');
}

async function ask(socket: Socket, text: string): Promise<string> {
  socket.write(text);
  const [answer] = (await once(socket, 'data')) as [string];
  return answer;
}

test.each(['n1', 'n2'])(
  'nothing passes while %s is cut; neither end is notified, and traffic resumes when it is healed',
  async (cut) => {
    const [before, other] = [dial('n1'), dial('n3')];
    expect(await ask(before, 'a')).toBe('a');
    expect(await ask(other, 'b')).toBe('b');
    down.add(cut);
    cables.changed();
    const during = dial('n1');
    const heard: string[] = [];
    const silent = [before, during].map((socket) => once(socket, 'data').then(([text]) => heard.push(text as string)));
    before.write('c');
    during.write('d');
    if (cut === 'n1') for (const text of ['e', 'f', 'g']) expect(await ask(other, text)).toBe(text);
    expect(heard).toEqual([]);
    down.clear();
    cables.changed();
    await Promise.all(silent);
    expect(heard.sort()).toEqual(['c', 'd']);
    expect([before.destroyed, during.destroyed]).toEqual([false, false]);
    for (const socket of [before, during, other]) socket.destroy();
  },
);

test('dialling a node that does not listen fails at once', async () => {
  echo.close();
  const socket = dial('n1');
  await once(socket, 'close');
  expect(socket.destroyed).toBe(true);
});
