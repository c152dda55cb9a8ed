/** The benchmark of every command: that it leaves none out, and what it counts. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { countTraffic } from '../../bench/wide/relay.ts';
import { pickWorst, rate } from '../../bench/wide/report.ts';
import { findMismatches, rows } from '../../bench/wide/rows.ts';
import { runScript } from '../../bench/wide/shell.ts';

test('every command has a row, or a reason for having none', async () => {
  expect(await findMismatches()).toEqual([]);
});

test('a command without a row is named, and so is a reason that a row has made needless', async () => {
  const changed = [...rows.filter(({ line }) => !line.startsWith('stack history')), { line: 'cp a b' }];
  expect(await findMismatches(changed)).toEqual([
    '"stack history" has neither a row nor a reason',
    '"cp" needs no reason',
  ]);
});

test('requests that are sent together make one trip', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'tsc-wide-'));
  const waiting = [];
  // It answers the three requests to /together only once it has them all.
  const server = createServer(({ url }, response) => {
    if (waiting.push(response) < 3 && url === '/together') return;
    for (const one of waiting.splice(0)) one.end('x'.repeat(10_000));
  });
  onTestFinished(() => {
    server.close();
    rmSync(dir, { recursive: true });
  });
  await once(server.listen(join(dir, 'api')), 'listening');
  const ask = async (path) => text((await once(get({ socketPath: join(dir, 'relay'), path }), 'response'))[0]);
  const { requests, trips, bytes } = await countTraffic(join(dir, 'relay'), join(dir, 'api'), async () => {
    await ask('/first');
    await Promise.all(['/together', '/together', '/together'].map(ask));
    await ask('/last');
  });
  expect([requests, trips, Math.floor(bytes / 10_000)]).toEqual([5, 3, 5]);
});

test('a command that fails gives an error with its output, and no figure', async () => {
  const script = { line: 'echo no such service >&2; (exit 1)', cwd: tmpdir(), env: process.env };
  await expect(runScript(script)).rejects.toThrow('exited with 1: no such service');
  await expect(runScript({ ...script, exits: 1, prints: 'no such' })).resolves.toBeGreaterThanOrEqual(0);
  await expect(runScript({ ...script, exits: 1, prints: 'has files' })).rejects.toThrow('did not print "has files"');
});

test('a row misses by its growth or by its pause, but not by the noise of a small figure', () => {
  const usual = { clientMs: 100, daemonMs: 1, requests: 2, trips: 2, bytes: 1000, pauseMs: 5 };
  const changes = { noise: { daemonMs: 30 }, trips: { trips: 26 }, pause: { pauseMs: 150 }, linear: { bytes: 10_000 } };
  const results = Object.entries(changes).map(([name, change]) => ({ name, usual, large: { ...usual, ...change } }));
  expect(pickWorst(results).map((result) => [result.name, rate(result) > 1])).toEqual([
    ['pause', true],
    ['trips', true],
    ['linear', false],
    ['noise', false],
  ]);
});
