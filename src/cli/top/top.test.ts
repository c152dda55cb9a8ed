/** Keys in, screen out, on a cluster in memory. */
import { PassThrough } from 'node:stream';
import { stripVTControlCharacters } from 'node:util';
import { expect, test } from 'vitest';
import type { Client } from '../../client/index.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { type ClusterUsage, noUsage } from '../../model/messages/usage.ts';
import { apiNode, apiService, apiTask, MemorySource } from '../../presentation/testing/source.ts';
import { runCommand } from '../testing/fake-daemon.ts';
import { esc } from './view.ts';

const rates = { ...noUsage, cpus: 0.5, memoryBytes: 3 * 2 ** 20 };

function cluster() {
  const source = new MemorySource();
  source.put('node', apiNode('n1'));
  source.put('service', apiService('db', 0, 1));
  source.put('service', apiService('web', 1, 1));
  source.put('task', apiTask('web.1', 'n1'));
  const usage: Client['usage'] = async (query): Promise<ClusterUsage> => ({
    tasks: { 'web.1': rates },
    services: { web: { ...rates, throttled: 0.9 } },
    nodes: { n1: { ...rates, disk: { freeBytes: 2e9, totalBytes: 40e9 } } },
    unreported: { n2: 'node n2 is down' },
    at: query?.service === 'db' ? 140_000 : 40_000,
    history:
      query?.service !== undefined
        ? [
            { ...rates, at: 0, cpus: 1 },
            { ...rates, at: 40_000 },
          ]
        : [],
  });
  const createExec = () => Promise.reject(new Error('No such container'));
  const rawLogs = async function* () {
    const line = Buffer.from(`2026 com.docker.swarm.task.id=a ${esc}[31mred\t${esc}]0;title\u202e\r\n`);
    yield Buffer.concat([Buffer.from([1, 0, 0, 0, 0, 0, 0, line.length]), line]);
  };
  Object.assign(source.services, { inspect: async () => apiService('web', 1, 1) });
  const client = Object.assign(source, {
    usage,
    rawLogs,
    containers: { createExec },
    addresses: [{ kind: 'unix' }],
    close: () => {},
  });
  return { source, createClient: async () => client as unknown as Client };
}

async function start(env = {}, width = 80) {
  const { source, createClient } = cluster();
  const [clock, input, modes] = [new VirtualClock(), new PassThrough(), new Set<string>()];
  const mode = (name: string) => () => {
    modes.add(name);
    return () => void modes.delete(name);
  };
  const size = () => ({ width, height: 20 });
  const terminal = {
    isTTY: true,
    read: () => input,
    size,
    setRaw: mode('raw'),
    fullScreen: mode('full'),
    onResize: mode('size'),
  };
  const writes: string[] = [];
  const drawn = Promise.withResolvers<void>();
  const write = (text: unknown) => {
    writes.push(String(text));
    drawn.resolve();
  };
  const result = runCommand(['top'], { createClient, clock, terminal, env, stdout: { isTTY: true, write } });
  const press = async (keys: string) => {
    input.write(keys);
    await clock.advance(1_000);
    const lines: string[] = [];
    for (const part of writes.flatMap((text) => text.split(new RegExp(`${esc}\\[(?=\\d+H)`)).slice(1)))
      lines[Number.parseInt(part, 10) - 1] = stripVTControlCharacters(part.replace(/^\d+H/, ''));
    return lines.join('\n');
  };
  await drawn.promise;
  await press('');
  return { source, press, result, modes, writes };
}

test('usage that is older than a minute is history, and not the present one', async () => {
  const { press } = await start();
  expect(await press('\r')).toMatch(/Services > db.*CPU .*▇·▄·{5} {2}--, peak 100.00%.*Memory .* --, peak 3MiB/s);
});

test('it leads from services to a task and back, and restores the terminal', async () => {
  const { press, result, modes } = await start();
  expect(await press('')).toMatch(
    /^Service db is down.*no usage from 1 node.*> db +Down +-- .*web +Running +50.00% +3MiB/s,
  );
  expect(await press(`${esc}[B\r`)).toMatch(/Services > web.*·▇·▄ {2}50.00%, peak 100.00%.*> web.1 +Running/s);
  expect(await press('\r')).toMatch(/Services > web > web.1.*Desired +running/s);
  expect(await press(esc + esc)).toMatch(/^> web +Running/m);
  expect(await press('nx')).toMatch(/> n1 +Ready +50.00%.*Select a service or a task/s);
  expect(await press('nx')).toMatch(/> db.*No such container$/s);
  await press('q');
  expect([(await result).code, modes.size]).toEqual([0, 0]);
});

test('it sorts, filters and pages, and the selection stays with its row', async () => {
  const { press, source } = await start();
  expect(await press('s')).toMatch(/CPU▾.*\n> web/);
  expect(await press('ss/qx')).toContain('No row matches');
  expect(await press('\u007f\u007fRUN\r')).not.toMatch(/db +Down/);
  await press(esc);
  for (let at = 0; at < 50; at++) source.put('service', apiService(`s${at}`, 1, 1));
  expect(await press('')).toMatch(/^> web .*\n +49-52 of 52/m);
});

test('only changed lines are written, foreign text is escaped, and NO_COLOR is honoured', async () => {
  const { press, source, writes } = await start({ NO_COLOR: '1' });
  await press('j');
  expect(writes.at(-1)?.split('[2K')).toHaveLength(3);
  source.put('service', apiService(`a${esc}]0;${'x'.repeat(200)}`, 0, 1));
  const lines = (await press('')).split('\n');
  expect([lines.length, Math.max(...lines.map(({ length }) => length))]).toEqual([20, 80]);
  expect(writes.join('')).not.toMatch(new RegExp(`${esc}(]|\\[3\\dm)`));
});

test('trouble comes first, a full disk is named, and the footer has filter and sort', async () => {
  const { press, source } = await start();
  source.put('service', apiService('worker', 1, 2));
  expect(await press('')).toMatch(/db +Down.*worker +Degraded.*web +Running.*\/ filter {2}s sort.*e explain.*q quit$/s);
  expect(await press('n')).toMatch(/FULL +DISK.*n1 .* Disk +38GB \/ 40GB/s);
});

test('the CPU limit and throttling have columns once a service has a limit', async () => {
  const { press, source } = await start({}, 110);
  expect(await press('')).not.toContain('THROTTLED');
  const web = apiService('web', 1, 1);
  const TaskTemplate = { ...web.Spec.TaskTemplate, Resources: { Limits: { NanoCPUs: 6e8 } } };
  source.put('service', { ...web, Spec: { ...web.Spec, TaskTemplate } });
  expect(await press('')).toMatch(/CPU LIMIT +THROTTLED.*1\/1 +60.00% +90.00%/s);
});

test('a narrow terminal keeps the tasks and the way to the help', async () => {
  const { press } = await start({}, 45);
  expect(await press('')).toMatch(/web +Running +1\/1 +50.00%.*\? help {2}q quit$/s);
});

test('a figure that does not fit is left out', async () => {
  const { press } = await start({}, 31);
  expect(await press('')).toMatch(/web +Running +1\/1$/m);
});

test('all is not well while the cluster warns of something', async () => {
  const { press, source } = await start();
  source.clusterProblems = [
    { code: 'disk-full', level: 'warning', subject: { kind: 'node' }, text: 'node n1: the disk of /var is 95% full' },
  ];
  source.put('node', apiNode('n1'));
  await press('');
  source.put('service', apiService('db', 1, 1));
  expect(await press('')).toContain('Node n1: the disk of /var is 95% full');
});

test('log lines lose their colours, and cannot steer the terminal', async () => {
  const { press, writes } = await start();
  await press(`${esc}[B\r`);
  await press('l');
  expect(writes).toContain('red\t\\u001b]0;title\\u202e\r\n');
});

test('without a terminal it names the command for scripts, which has the same numbers', async () => {
  const { createClient } = cluster();
  expect((await runCommand(['top'], { createClient })).stderr).toContain('tscluster stats --service --no-stream');
  const stats = (...flags: string[]) =>
    runCommand(['stats', ...flags, '--no-stream', '--format', '{{.Name}} {{.CPUPerc}} {{.MemUsage}}'], {
      createClient,
    });
  expect(await stats('--service')).toEqual({
    code: 0,
    stdout: 'db -- --\nweb 50.00% 3MiB\n',
    stderr: 'Warning: usage is missing: node n2 is down\n',
  });
  expect((await stats('--node')).stdout).toBe('n1 50.00% 3MiB\n');
  expect((await stats('--node', '--service')).code).toBe(125);
});
