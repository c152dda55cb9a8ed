/** What a node does beside running its containers: their output, their names and their UDP flows. */

import { createSocket } from 'node:dgram';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest';
import { isAll } from '../support/tier.ts';
import { beCalm, containers, formCluster, running, taskTable } from './cluster.ts';
import { type Host, Hosts, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';
import { commitOf, hasPreviousCommit, previousProgram } from './previous-version.ts';

const mebibyte = 1024 * 1024;
const limited = ['--log-opt', 'max-size=500k', '--log-opt', 'max-file=2'];
/** LIMITS.md: the limit, as much again, and 7 MiB. */
const boundBytes = 2 * 1_000_000 + 7 * mebibyte;
const line = 'x'.repeat(99);

let hosts: Hosts;
let host: Host;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsout', network: '10.163.41', count: 2 });
  host = hosts.host(1);
  await serveLocalImages(hosts);
  await formCluster(hosts, 1, 1);
  await host.ok(beCalm);
  await host.ok(['network', 'create', 'app']);
});
afterAll(() => hosts?.down());

afterEach(async () => {
  if (!host.alive) await host.start();
  const left = await until('the services', async () => (await host.ok(['service', 'ls', '-q'])).split('\n'));
  await host.cli(['service', 'rm', ...left.filter(Boolean)]);
});

function create(name: string, flags: readonly string[], script: string): Promise<string> {
  const usual = ['-d', '--name', name, '--stop-grace-period', '100ms', '--restart-condition', 'none'];
  return host.ok(['service', 'create', ...usual, ...flags, 'busybox', 'sh', '-c', script]);
}

async function started(name: string, flags: readonly string[], script: string): Promise<string> {
  await create(name, flags, script);
  return until(`${name} runs`, async () => (await running(host, name))[0]?.id);
}

const ended = (name: string) =>
  until(`${name} ends`, async () => (await taskTable(host, name)).find(({ state }) => /^(Fail|Compl)/.test(state)));
const home = (task: string) => join(host.dir, 'data/worker/tasks', task);
const written = (task: string, stream: string) => statSync(join(home(task), stream)).size;
const logs = (name: string, ...flags: string[]) => host.ok(['service', 'logs', ...flags, name]);

function onDisk(task: string): number {
  const files = readdirSync(home(task)).map((name) => statSync(join(home(task), name), { throwIfNoEntry: false }));
  return files.reduce((sum, file) => sum + (file?.blocks ?? 0) * 512, 0);
}

/** Checks the bound again and again, until each stream has written 40 MB more. */
async function staysBounded(task: string): Promise<void> {
  const goals = ['stdout', 'stderr'].map((stream) => [stream, written(task, stream) + 40_000_000] as const);
  let most = 0;
  await until('a flood', async () => {
    most = Math.max(most, onDisk(task));
    return goals.every(([stream, bytes]) => written(task, stream) > bytes) || undefined;
  });
  expect(most).toBeLessThan(boundBytes);
}

test.each(isAll ? [false, true] : [true])(
  'a flood stays within its bound with and without a daemon, and its removal frees the space: open input %s',
  async (isOpen) => {
    const stack = `services:
    flood:
      image: busybox
      command: [sh, -c, 'yes ${line} >&2 & yes ${line}']
      stdin_open: ${isOpen}
      stop_grace_period: 100ms
      logging: { options: { max-size: 500k, max-file: '2' } }
      deploy: { resources: { limits: { cpus: '0.2' } } }`;
    await host.ok(['stack', 'deploy', '--detach', '-c', '-', `${isOpen}`], stack);
    const name = `${isOpen}_flood`;
    const task = await until('it runs', async () => (await running(host, name))[0]?.id);
    const before = await containers(hosts, host);
    await staysBounded(task);
    await host.stop('SIGKILL');
    await staysBounded(task);
    await host.start();
    await until('the loss is counted', async () => host.logTail(200).includes(`${task} lostBytes=`) || undefined);
    expect(await containers(hosts, host)).toEqual(before);
    await until('the removal', () => host.ok(['service', 'rm', name]));
    await until('the space is free', async () => !existsSync(home(task)) || undefined);
  },
);

test('ordinary output is whole after a restart of the daemon, also of a user who opens /dev/stdout', async () => {
  const script = 'i=0; while :; do echo $((i += 1)) >/dev/stdout; sleep 0.01; done';
  const task = await started('count', ['--user', '1000'], script);
  await host.stop('SIGKILL');
  const bytes = written(task, 'stdout');
  await until('output without a daemon', async () => written(task, 'stdout') > bytes + 50 || undefined);
  const last = readFileSync(join(home(task), 'stdout'), 'utf8').split('\n').length;
  await host.start();
  const lines = await until('the lines', async () => {
    const found = (await logs('count', '--raw')).trimEnd().split('\n');
    return found.length > last ? found : undefined;
  });
  expect(lines).toEqual(lines.map((_, at) => `${at + 1}`));
});

test('an exit is reported while its backlog is still being stored', async () => {
  const flags = ['--log-opt', 'max-size=1g'];
  await create('burst', flags, "yes '' | head -c 100000000; exit 1");
  const { id, error } = await ended('burst');
  expect(error).toContain('non-zero exit (1)');
  // A line takes 80 bytes, so the whole backlog would have filled the files.
  expect(existsSync(join(home(id), 'lines.json.2'))).toBe(false);
  await host.ok(['service', 'rm', 'burst']);
  await until('the space is free', async () => !existsSync(home(id)) || undefined);
});

test.each([[[]], [['--tty']]])('a long line has one prefix, and the last words arrive: %j', async (flags) => {
  const name = `long${flags.length}`;
  await create(name, flags, "head -c 46000 /dev/zero | tr '\\0' x; echo; printf end");
  const { id } = await ended(name);
  const prefix = `${name}.1@n1    | `;
  const text = (await logs(name, '--no-task-ids')).replaceAll('\r', '').trimEnd();
  expect(text).toBe(`${prefix}${'x'.repeat(46_000)}\n${prefix}end`);
  expect(readdirSync(home(id)).filter((file) => file.startsWith('relay'))).toEqual([]);
});

test('the log of a service is complete after it was scaled down', async () => {
  await create('two', ['--replicas', '2', '--network', 'app'], 'echo hello; sleep 1000');
  const tasks = await until('two tasks', async () => {
    const found = await running(host, 'two');
    return found.length === 2 ? found : undefined;
  });
  await host.ok(['service', 'scale', '-d', 'two=1']);
  await until('one is removed', async () => tasks.some(({ id }) => !existsSync(home(id))) || undefined);
  expect(await host.cli(['service', 'logs', '--raw', 'two'])).toEqual({ code: 0, stdout: 'hello\n', stderr: '' });
});

test("an address gives its task's full name, also after the DNS process has hung", async () => {
  const script = 'while :; do nslookup $(hostname -i) 2>&1 | grep name; sleep 0.5; done';
  const task = await started('web', ['--network', 'app', '--hostname', 'web-{{.Task.Slot}}'], script);
  const answers = async () => (await logs('web', '--raw')).split(`name = web.1.${task}.app`).length - 1;
  await until('an answer', async () => (await answers()) > 0 || undefined);
  const pid = () => Number(readFileSync(join(host.dir, 'data/network/names/names.pid'), 'utf8'));
  const hanging = pid();
  process.kill(hanging, 'SIGSTOP');
  await until('a new process', async () => pid() !== hanging || undefined);
  expect(host.logTail(200)).toContain('the DNS process does not answer: it is killed');
  const before = await answers();
  await until('answers again', async () => (await answers()) > before || undefined);
});

test.each(['ingress', 'host'])('a UDP sender that is older than the port gets through: %s', async (mode) => {
  const port = mode === 'host' ? 12_201 : 12_202;
  const socket = createSocket('udp4').on('error', () => {});
  const sending = setInterval(() => socket.send('ping\n', port, host.address), 50);
  onTestFinished(() => {
    clearInterval(sending);
    socket.close();
  });
  const flows = async () => (await host.run('conntrack', ['-L', '-p', 'udp', '--dport', `${port}`])).stdout;
  await until('a flow', async () => (await flows()).includes('UNREPLIED') || undefined);
  // Counts the datagrams that reach the container, where no program listens.
  const script = 'while :; do awk \'/^Udp: [0-9]/ && $3 > 0 { print "reached" }\' /proc/net/snmp; sleep 0.2; done';
  await started(mode, ['--publish', `mode=${mode},published=${port},target=514,protocol=udp`], script);
  await until('a datagram', async () => (await logs(mode, '--raw')) || undefined);
  expect(await flows()).toMatch(/ sport=514 /);
});

if (isAll)
  test.skipIf(!hasPreviousCommit(commitOf['3f7fa91']))(
    'a container without a relay keeps its log, and its backlog is freed',
    async () => {
      const first = host;
      onTestFinished(() => {
        host = first;
      });
      host = hosts.host(2);
      await host.startEngine(process.execPath, [
        await previousProgram(commitOf['3f7fa91']),
        'daemon',
        ...host.daemonFlags,
      ]);
      await host.ok(['init', '--data-path', 'plain']);
      const script = `echo before; trap 'yes ${line} | head -n 400000; echo after' USR1; while :; do sleep 0.1; done`;
      const task = await started('old', limited, script);
      await until('its first line', async () => (await logs('old', '--raw')) || undefined);
      const before = await containers(hosts, host);
      await host.stop();
      await host.start();
      expect(await until('its log', () => logs('old', '--raw'))).toBe('before\n');
      await host.stop();
      process.kill(before.get(task) ?? Number.NaN, 'SIGUSR1');
      await until('a backlog', async () => written(task, 'stdout') === 40_000_013 || undefined);
      await host.start();
      await until('its last line', async () => (await logs('old', '--raw', '--tail', '1')) === 'after\n' || undefined);
      expect(onDisk(task)).toBeLessThan(boundBytes);
      expect(host.logTail(200)).toMatch(/wrote more than its log keeps.*lostBytes=38\d{6}/);
      expect(await containers(hosts, host)).toEqual(before);
    },
  );
