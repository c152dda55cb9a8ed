import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { serve, temporaryFolder, testCa } from '../outbound/testing/servers.ts';
import { Plugins } from './plugins.ts';

test.each<[string, (response: ServerResponse, clock: VirtualClock) => unknown, string]>([
  ['is silent', (_, clock) => clock.advance(15_000), 'no answer in 15 s'],
  [
    'stops in the middle',
    (response, clock) => response.write('{', () => void clock.advance(15_000)),
    'no answer in 15 s',
  ],
  ['says too much', (response) => response.end(' '.repeat(2e6)), 'the answer is too long'],
  ['refuses with 200', (response) => response.end('{"Err":"no"}'), 'no'],
  ['is something else', (response) => response.writeHead(404).end('what?'), '404 what?'],
])('a plugin that %s is an error with its name', async (_, answer, text) => {
  const clock = new VirtualClock();
  const server = createServer((_request, response) => void answer(response, clock)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const folder = mkdtempSync(join(tmpdir(), 'tsc-plugins-'));
  onTestFinished(() => {
    server.close();
    rmSync(folder, { recursive: true });
  });
  writeFileSync(join(folder, 'odd.spec'), `tcp://127.0.0.1:${(server.address() as AddressInfo).port}`);
  const call = new Plugins(clock, [folder]).call('odd', 'VolumeDriver.Get', {});
  await expect(call).rejects.toThrow(`volume plugin "odd": VolumeDriver.Get: ${text}`);
});

test("a plugin's certificate is checked against its CAFile, or else against the system's CAs", async () => {
  const [ca, other, folder] = [testCa(), testCa(), temporaryFolder()];
  const { url, host, seen } = await serve('127.0.0.1', () => [200, { Volume: 'v' }], ca.issue('127.0.0.1'));
  const get = (TLSConfig: object) => {
    writeFileSync(join(folder, 'far.json'), JSON.stringify({ Addr: url, TLSConfig }));
    return new Plugins(new VirtualClock(), [folder]).call('far', 'VolumeDriver.Get', {});
  };
  vi.stubEnv('SSL_CERT_FILE', ca.systemFile);
  onTestFinished(() => void vi.unstubAllEnvs());
  await expect(get({})).rejects.toThrow('unable to verify');
  expect(await get({ InsecureSkipVerify: true })).toEqual({ Volume: 'v' });
  ca.install();
  other.install();
  expect(await get({})).toEqual({ Volume: 'v' });
  await expect(get({ CAFile: other.systemFile })).rejects.toThrow('unable to verify');
  expect(seen[0]?.headers).toMatchObject({ host, connection: 'close' });
});
