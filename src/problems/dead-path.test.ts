import { expect, test } from 'vitest';
import { encryptedAtInit } from '../model/networks/data-path.ts';
import { deadPath, untoldReports } from './dead-path.ts';

const at = (name: string, tunnel: object, networkProblems: readonly object[] = [], state = 'ready') => ({
  name,
  node: { id: name, status: { state }, tunnel, networkProblems },
});
const found = (nodes: readonly object[], dataPath = encryptedAtInit) =>
  deadPath({ view: { cluster: () => ({ dataPath }) }, nodes });

const rule = { kind: 'tunnel', commands: ['move'], message: 'a rule comes first' };
const port = { kind: 'firewall', traffic: 'tunnel', commands: ['admit'], message: 'ufw blocks it' };

test('without a known cause it names the node that misses the most others, and the port', () => {
  const dead = found([at('a', { stale: ['c'] }), at('b', { stale: ['c'] }), at('c', { stale: ['a', 'b'] })]);
  expect(dead?.problem).toMatchObject({
    code: 'data-path-dead',
    level: 'critical',
    text: expect.stringMatching(/^the tunnel from c to a and b gets no handshake, .* open udp\/2377/),
  });
});

test('a cause that a node sees is told at once, by this problem alone, and no port is blamed', () => {
  const disk = { kind: 'disk', message: 'full' };
  const nodes = [at('a', { stale: [] }, [rule, disk]), at('b', { stale: [] }, [rule]), at('c', { stale: [] }, [port])];
  const dead = found(nodes);
  expect(dead?.problem.text).toMatch(/^the tunnel from a and b to other nodes .* On a: a rule comes first$/);
  expect(dead?.problem.remedy).toEqual(['a', 'b'].map((on) => ({ on, run: 'move' })));
  expect(nodes.map(({ node }) => untoldReports(node, dead))).toEqual([[disk], [], [port]]);
});

test("a port that a host's firewall closes is the cause only once handshakes fail", () => {
  expect(found([at('a', { stale: [] }, [port]), at('b', { stale: [] })])).toBeUndefined();
  const dead = found([at('a', { stale: ['b'] }, [port]), at('b', { stale: ['a'] })]);
  expect(dead?.problem.remedy).toEqual([{ on: 'a', run: 'admit' }]);
});

test('for a node that has measured nothing, the word of its peer and its obstacle count', () => {
  const dead = found([at('a', { stale: ['b'] }), at('b', { obstacle: 'wg is not installed' })]);
  expect(dead?.problem.text).toMatch(/On b: wg is not installed$/);
});

test.each([
  ['has died unnoticed', at('b', { stale: [] })],
  ['is down', at('b', { stale: ['a'] }, [rule], 'down')],
  ['shuts down or joins', at('b', { stale: ['a'] }, [rule], 'disconnected')],
])('a node that %s makes no dead path', (_, other) => {
  expect(found([at('a', { stale: ['b'] }), other, at('c', { stale: [] })])).toBeUndefined();
});

test('there is none for a single node, or while the traffic takes the plain path', () => {
  const nodes = [at('a', { stale: [] }, [rule]), at('b', { stale: [] })];
  expect(found(nodes.slice(0, 1))).toBeUndefined();
  expect(found(nodes, { ...encryptedAtInit, step: 'listen' })).toBeUndefined();
});
