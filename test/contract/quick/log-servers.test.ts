/** A real server reads what nodes send to log servers. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createConnection, createServer } from 'node:net';
import { join } from 'node:path';
import { FluentServer } from '@fluent-org/logger';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { realClock, realRandom } from '../../../src/lib/real.ts';
import { logTarget } from '../../../src/model/values/log-targets.ts';
import { factsOf } from '../../../src/worker/logs/send/index.ts';
import { journalSender } from '../../../src/worker/logs/send/node-senders.ts';
import { createSender } from '../../../src/worker/logs/send/senders.ts';
import { Outbound } from '../../../src/worker/outbound/outbound.ts';
import { findProgram } from '../../../src/worker/system/programs.ts';
import { assignedTask } from '../../../src/worker/testing/tasks.ts';
import { execute, until } from '../../e2e/hosts.ts';
import { lacks } from '../../support/ability.ts';

const facts = factsOf(assignedTask('t1'), { hostname: 'node-7', platform: { architecture: 'x86_64', os: 'linux' } });
const options = { facts, variables: [], outbound: new Outbound({ clock: realClock }), random: realRandom };
const senderOf = (Name: string, Options: Record<string, string>) =>
  createSender(logTarget({ Name, Options }) ?? expect.fail(), options);
const time = '2026-03-04T05:06:07.123456789Z';
const lines = [
  { log: 'all is well: ü\n', stream: 'stdout', time, end: 1 },
  { log: 'it is not', stream: 'stderr', time, end: 1 },
] as const;

describe.skipIf(lacks('rsyslogd'))('rsyslog', () => {
  const directory = mkdtempSync('/tmp/tsc-syslog-');
  const output = join(directory, 'out');
  const socket = join(directory, 'socket');
  let port = 0;
  let server: ReturnType<typeof spawn>;

  beforeAll(async () => {
    const finder = createServer().listen(0, '127.0.0.1');
    await once(finder, 'listening');
    port = (finder.address() as AddressInfo).port;
    finder.close();
    const fields =
      '%syslogfacility-text%.%syslogseverity-text%|%hostname%|%app-name%|%timereported:::date-rfc3339%|%msg%\\n';
    writeFileSync(
      join(directory, 'conf'),
      `global(workDirectory="${directory}")
       module(load="imudp") module(load="imptcp")
       input(type="imudp" port="${port}" address="127.0.0.1")
       input(type="imptcp" port="${port}" address="127.0.0.1") input(type="imptcp" path="${socket}")
       template(name="fields" type="string" string="${fields}")
       action(type="omfile" file="${output}" template="fields")`,
    );
    // Ubuntu's AppArmor keeps the program at its usual path from reading this folder.
    const copy = join(directory, 'rsyslogd');
    copyFileSync(findProgram('rsyslogd'), copy);
    server = spawn(copy, ['-n', '-f', join(directory, 'conf'), '-i', join(directory, 'pid')], {
      stdio: 'inherit',
    });
    // Datagrams before that would vanish.
    await vi.waitFor(async () => expect(await canConnect()).toBe(true), { timeout: 20_000 });
  });
  afterAll(async () => {
    server.kill();
    await once(server, 'exit');
    rmSync(directory, { recursive: true });
  });
  const canConnect = () =>
    new Promise<boolean>((resolve) => {
      const connection = createConnection(port, '127.0.0.1', () => resolve(connection.destroy() !== undefined));
      connection.on('error', () => resolve(false));
    });

  test.each([
    ['udp', 'rfc5424micro'],
    ['udp', 'rfc3164'],
    ['tcp', ''],
    ['tcp', 'rfc5424'],
    ['unix', 'rfc3164'],
  ])('reads every part of a line over %s in the format "%s"', async (transport, format) => {
    const address = transport === 'unix' ? `unix://${socket}` : `${transport}://127.0.0.1:${port}`;
    const tag = `${transport}-${format}`;
    const Options = { 'syslog-address': address, 'syslog-format': format, 'syslog-facility': 'local3', tag };
    const sender = senderOf('syslog', Options);
    await sender.send(lines, new AbortController().signal);
    const read = () =>
      readFileSync(output, { encoding: 'utf8', flag: 'a+' })
        .split('\n')
        .filter((line) => line.includes(tag));
    await expect.poll(read, { timeout: 20_000 }).toHaveLength(2);
    sender.close();
    const parts = read().map((line) => line.split('|'));
    expect(parts.map(([priority]) => priority)).toEqual(['local3.info', 'local3.err']);
    expect(parts.map((part) => part.at(-1)?.trim())).toEqual(['all is well: ü', 'it is not']);
    for (const [, host, app, reported] of parts) {
      if (format !== '') expect(host).toBe('node-7');
      expect([app, reported]).toEqual([tag, expect.stringMatching(/^\d{4}-03-04T05:06:07/)]);
    }
  });
});

test("the server of Fluentd's own library reads and acknowledges the lines", async () => {
  const server = new FluentServer({ listenOptions: { host: '127.0.0.1', port: 0 } });
  const entries: unknown[] = [];
  server.on('entry', (...entry) => entries.push(entry));
  await server.listen();
  const exact = { 'fluentd-request-ack': 'true', 'fluentd-sub-second-precision': 'true' };
  const sender = senderOf('fluentd', { 'fluentd-address': `127.0.0.1:${server.port}`, tag: 'app', ...exact });
  await sender.send(lines, new AbortController().signal);
  sender.close();
  await server.close();
  expect(entries).toMatchObject([
    ['app', { epoch: 1_772_600_767, nano: 123_456_789 }, { log: 'all is well: ü', source: 'stdout' }],
    ['app', {}, { log: 'it is not', source: 'stderr' }],
  ]);
});

test.skipIf(lacks('journalctl'))('journald reads its own driver, and syslog on a socket like /dev/log', async () => {
  const directory = mkdtempSync('/tmp/tsc-journal-');
  const syslog = senderOf('syslog', { 'syslog-address': `unixgram://${directory}/dev-log`, tag: 'app' });
  const { signal } = new AbortController();
  await expect(syslog.send(lines, signal)).rejects.toThrow('No such file');
  // With a namespace's name, journald leaves the kernel's log and audit alone.
  const script = `mount -t tmpfs run /run && echo ${'1'.repeat(32)} > /run/id && mount --bind /run/id /etc/machine-id &&
    RUNTIME_DIRECTORY=$0 LOGS_DIRECTORY=$0 exec /lib/systemd/systemd-journald test`;
  const server = spawn('unshare', ['--mount', 'sh', '-c', script, directory], { stdio: 'inherit' });
  const exited = once(server, 'exit');
  onTestFinished(async () => {
    server.kill();
    await exited;
    rmSync(directory, { recursive: true });
  });
  await until('journald listens', async () => existsSync(join(directory, 'system.journal')) || undefined);
  const target = { driver: 'journald', tag: 'app', labelNames: [], variableNames: [] } as const;
  const journal = journalSender(target, options, join(directory, 'stdout'));
  const read = async (...filter: string[]) =>
    (await execute('journalctl', ['-D', directory, '-t', 'app', '-o', 'cat', ...filter])).stdout;
  for (const [at, sender] of [journal, syslog, journal].entries()) {
    await sender.send(lines, signal);
    await expect.poll(() => read(), { timeout: 20_000 }).toBe('all is well: ü\nit is not\n'.repeat(at + 1));
  }
  journal.close();
  expect(await read('-p', 'err')).toBe('it is not\n'.repeat(3));
});
