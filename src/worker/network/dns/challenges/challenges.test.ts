import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import * as fc from 'fast-check';
import { expect, onTestFinished, test } from 'vitest';
import { silentLog } from '../../../../lib/log.ts';
import { freePort } from '../../../../lib/testing/free-port.ts';
import { VirtualClock } from '../../../../lib/testing/virtual-clock.ts';
import { ask, exchangeTcp, question, read } from '../testing/state.ts';
import { answerPacket, collectChallenges } from './answer.ts';
import { ChallengePart, challengeLimits } from './index.ts';

const [thumbprint, value] = ['t'.repeat(43), 'v'.repeat(43)];
const name = '_acme-challenge.saas.test';
const site = (host: string, dnsChallenge?: object) => ({ host, routes: [], thumbprint, dnsChallenge });
const sites = [site('*.saas.test', { value }), site('*.early.test', {}), site('*.done.test'), site('plain.test')];
const challenges = collectChallenges(sites);

test.each([
  [name, 'TXT', 'NOERROR', [value]],
  ['_aCmE-chAllenge.SaaS.teST', 'TXT', 'NOERROR', [value]],
  [`tscluster-7.${name}`, 'TXT', 'NOERROR', [thumbprint, value]],
  ['tscluster-7._acme-challenge.early.test', 'TXT', 'NOERROR', [thumbprint]],
  [name, 'A', 'NOERROR', []],
  [name, 'ANY', 'NOERROR', []],
  ['_acme-challenge.early.test', 'TXT', 'REFUSED', []],
  ['_acme-challenge.done.test', 'TXT', 'REFUSED', []],
  ['_acme-challenge.plain.test', 'TXT', 'REFUSED', []],
  [`other.${name}`, 'TXT', 'REFUSED', []],
  ['saas.test', 'A', 'REFUSED', []],
  ['localhost', 'A', 'REFUSED', []],
])('%s %s gets %s, and no offer of recursion', (asked, type, code, data) => {
  const reply = read(answerPacket(challenges, question(asked, type)));
  expect(reply).toMatchObject({ code, data, packet: { flag_ra: false, flag_aa: code === 'NOERROR' } });
  expect(reply.packet.questions[0].name).toBe(asked);
  expect(reply.packet.answers.filter(({ ttl }) => ttl > 0)).toEqual([]);
});

test('no packet throws, or gets more than two short texts beyond its own size', async () => {
  const valid = question(`tscluster-7.${name}`, 'TXT', {
    additionals: [{ type: 'OPT', name: '.', udpPayloadSize: 4096 }],
  });
  const damaged = fc.array(fc.tuple(fc.nat(valid.length - 1), fc.nat(255)), { maxLength: 4 }).map((edits) => {
    const packet = Buffer.from(valid);
    for (const [at, byte] of edits) packet[at] = byte;
    return packet;
  });
  const packets = fc.oneof(
    damaged,
    fc.uint8Array({ maxLength: 600 }).map((bytes) => Buffer.from(bytes)),
  );
  const isModest = (packet: Buffer): boolean => {
    const answer = answerPacket(challenges, packet);
    // An answer to an answer could loop between two servers.
    return answer === undefined || (answer.length <= packet.length + 112 && !answerPacket(challenges, answer));
  };
  await fc.assert(fc.property(packets, isModest), { seed: 1, numRuns: 3_000 });
});

async function start(addresses: string[]) {
  const [clock, port] = [new VirtualClock(), await freePort()];
  let requests = 0;
  const again = () => requests++;
  const part = new ChallengePart({ clock, log: silentLog, again, port, listAddresses: () => addresses });
  onTestFinished(() => part.close());
  const sync = (wanted = sites) => part.sync({ state: { sites: new Map(wanted.map((one) => [one.host, one])) } });
  const at = (server: string) => ({ server, port, from: '127.0.7.9' });
  return { clock, port, sync, at, requests: () => requests };
}

test('the port is open, by UDP and TCP, only while a wildcard waits', async () => {
  const { sync, at, clock } = await start(['127.0.7.1']);
  const to = at('127.0.7.1');
  await sync();
  expect((await ask(to, name, 'TXT')).data).toEqual([value]);
  expect((await exchangeTcp(to, [question(name, 'TXT')])).map((packet) => read(packet).data)).toEqual([[value]]);
  await sync([site('*.saas.test')]);
  await expect(ask(to, name, 'TXT')).rejects.toThrow('ECONNREFUSED');
  await expect(exchangeTcp(to, [question(name, 'TXT')])).rejects.toThrow('ECONNREFUSED');
  expect(clock.nextDue()).toBeUndefined();
});

test('a connection ends after a few queries', async () => {
  const { sync, at } = await start(['127.0.7.1']);
  await sync();
  const queries = Array.from({ length: challengeLimits.queries + 1 }, () => question(name, 'TXT'));
  const answers = await exchangeTcp(at('127.0.7.1'), queries).catch(() => []);
  expect(answers.length).toBeLessThan(queries.length);
});

test('an address that arrives later is served too', async () => {
  const addresses = ['127.0.7.1'];
  const { sync, at, clock, requests } = await start(addresses);
  await sync();
  await clock.advance(60_000);
  expect(requests()).toBe(0);
  addresses.push('127.0.7.2');
  await clock.advance(3_000);
  expect([requests(), await sync()]).toEqual([1, []]);
  expect((await ask(at('127.0.7.2'), name, 'TXT')).data).toEqual([value]);
});

test('a taken address stops no other, is reported if the wait lasts, and is served once it is free', async () => {
  const { sync, at, clock, port } = await start(['127.0.7.1', '127.0.7.2']);
  const other = createSocket('udp4').bind(port, '127.0.7.1');
  await once(other, 'listening');
  expect(await sync()).toEqual([]);
  expect((await ask(at('127.0.7.2'), name, 'TXT')).data).toEqual([value]);
  await clock.advance(30_000);
  expect(await sync()).toEqual([{ kind: 'proxy', message: expect.stringMatching(/saas.test .*EADDRINUSE 127.0.7.1/) }]);
  await once(other.close(), 'close');
  expect(await sync()).toEqual([]);
  expect((await ask(at('127.0.7.1'), name, 'TXT')).data).toEqual([value]);
});
