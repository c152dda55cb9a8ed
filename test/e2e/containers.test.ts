/**
 * Containers of the whole cluster, seen and touched from one manager, by Docker's own client and by
 * ours.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdir, readFile, stat, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { dockerClients } from '../support/docker-client.ts';
import { isAll } from '../support/tier.ts';
import { beCalm, formCluster, page, running } from './cluster.ts';
import { execute, type Host, Hosts, inTerminal, tscluster, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let host: Host;

/** A task on each host; a manager that does not lead is asked. */
beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tst', network: '10.99.0', count: 3 });
  host = hosts.host(2);
  await serveLocalImages(hosts);
  await formCluster(hosts, 3);
  await host.ok(beCalm);
  const spread = ['--replicas', '3', '--replicas-max-per-node', '1'];
  await host.ok(['service', 'create', '-d', '--name', 'web', ...spread, '--env', 'A=1', 'nginx']);
  await until('all run', async () => ((await running(host, 'web')).length === 3 ? true : undefined));
});
afterAll(() => hosts?.down());

describe.each(dockerClients().slice(isAll ? 0 : -1))('$name', ({ path = '' }) => {
  beforeEach(({ skip }) => skip(path === ''));
  const environment = () => ({
    ...process.env,
    DOCKER_HOST: `unix://${host.socket}`,
    DOCKER_CONFIG: join(host.dir, 'docker'),
  });
  const docker = (args: readonly string[], input?: string) =>
    execute(path, args, { env: environment(), ...(input === undefined ? {} : { input }) });

  test('lists and inspects the containers of all nodes', async () => {
    const names = (await docker(['ps', '--format', '{{.Names}}'])).stdout.trim().split('\n');
    expect(names.map((name) => name.slice(0, 6)).sort()).toEqual(['web.1.', 'web.2.', 'web.3.']);
    const [id] = (await docker(['ps', '-q'])).stdout.split('\n');
    const state = await docker(['inspect', '-f', '{{.State.Status}} {{.Config.Env}}', id ?? '']);
    expect(state.stdout).toMatch(/^running \[A=1 PATH=\S+\]\n$/);
    // What scripts ask of services and tasks has its answer as before.
    expect((await docker(['inspect', '-f', '{{.Spec.Name}}', 'web'])).stdout).toBe('web\n');
    const [task] = await running(host, 'web');
    expect((await docker(['inspect', '-f', '{{.Status.State}}', task?.id ?? ''])).stdout).toBe('running\n');
  });

  test('inspects an image that it lists, and finds its containers by its id', async () => {
    const id = (await docker(['images', '-q', 'nginx'])).stdout.trim();
    const [image] = JSON.parse((await docker(['image', 'inspect', id])).stdout);
    expect(image).toMatchObject({
      RepoTags: ['nginx:latest'],
      Os: 'linux',
      Config: { ExposedPorts: { '80/tcp': {} } },
    });
    expect((await docker(['ps', '-q', '-f', `ancestor=${id}`])).stdout.trim().split('\n')).toHaveLength(3);
  });

  test.each(['web.1', 'web.2', 'web.3'])('runs commands in %s, wherever it is', async (name) => {
    const script = 'echo $A $B; pwd; id -u; echo err >&2; exit 3';
    const run = await docker(['exec', '-e', 'B=2', '-w', '/tmp', '-u', '33', name, 'sh', '-c', script]);
    expect(run).toEqual({ code: 3, stdout: '1 2\n/tmp\n33\n', stderr: 'err\n' });
    const piped = await docker(['exec', '-i', name, 'wc', '-c'], 'x'.repeat(3_000_000));
    expect(piped).toMatchObject({ code: 0, stdout: '3000000\n' });
  });

  /** Debian 12 has version 20.10. */
  const isOldClient = async () => (await docker(['--version'])).stdout.startsWith('Docker version 20.');

  test('gives a command a terminal of the right size', async () => {
    // The old client sends the size only after the command has started.
    const sized = (await isOldClient()) ? 'until stty size 2>&1 | grep -q ^[1-9]; do usleep 10000; done; ' : '';
    const script = `stty rows 33 cols 99; '${path}' exec -it web.2 sh -c "${sized}tty; stty size"`;
    const { stdout } = await inTerminal(script, { env: environment() });
    // The node frees the other client's terminal only after that command has answered.
    expect(stdout).toMatch(/\/dev\/pts\/[01]\r\n33 99\r\n/);
  });

  test.each([
    [['nope'], 126, /(exec: "nope": executable file|executable file `nope`) not found in \$PATH/],
    [['/etc/passwd'], 126, /permission denied/i],
  ])('learns why %j does not start', async (command, code, text) => {
    const run = await docker(['exec', 'web.1', ...command]);
    expect([run.code, run.stdout]).toEqual([code, expect.stringMatching(text)]);
  });

  test('gets an error for users and folders that are not there', async () => {
    expect((await docker(['exec', '-u', 'nobody7', 'web.1', 'true'])).stdout).toContain('unable to find user nobody7');
    expect((await docker(['exec', '-w', '/nodir', 'web.1', 'true'])).stdout).toContain('/nodir');
  });

  test.each(['-d', '-dt'])('runs a command in the background with %s', async (flag) => {
    const mark = `/tmp/mark${flag}-${basename(path)}`;
    expect(await docker(['exec', flag, 'web.2', 'sh', '-c', `echo done > ${mark}`])).toMatchObject({
      code: 0,
      stdout: '',
    });
    await until('it has run', async () =>
      (await docker(['exec', 'web.2', 'cat', mark])).code === 0 ? true : undefined,
    );
  });

  test('carries 50 MiB of output', async () => {
    const command = ['exec', 'web.2', 'sh', '-c', 'dd if=/dev/zero bs=1M count=50 2>/dev/null | tr "\\\\0" x'];
    expect((await docker(command)).stdout).toHaveLength(50 * 1024 * 1024);
  });

  test('shows processes, usage and logs', async () => {
    expect((await docker(['top', 'web.2'])).stdout).toMatch(/^UID +PID .*CMD\n(.*\n)*.*nginx/);
    expect((await docker(['stats', '--no-stream', '--format', '{{.PIDs}} {{.MemUsage}}', 'web.2'])).stdout).toMatch(
      /^[1-9]\d* [1-9]/,
    );
    await docker(['exec', 'web.1', 'sh', '-c', 'echo hello > /proc/1/fd/2']);
    await until('the log has it', async () =>
      (await docker(['logs', 'web.1'])).stderr.includes('hello') ? true : undefined,
    );
  });

  test('attaches, and leaves the task running on Ctrl-C', async () => {
    const attached = spawn(path, ['attach', 'web.3'], { env: environment(), stdio: ['ignore', 'ignore', 'pipe'] });
    const seen = once(attached.stderr, 'data');
    let isSeen = false;
    void seen.then(() => {
      isSeen = true;
    });
    await until('it shows what is written', async () => {
      await docker(['exec', 'web.3', 'sh', '-c', 'echo hello > /proc/1/fd/2']);
      return isSeen ? true : undefined;
    });
    attached.kill('SIGINT');
    expect(await once(attached, 'exit')).toEqual([130, null]);
    expect((await docker(['inspect', '-f', '{{.State.Running}}', 'web.3'])).stdout).toBe('true\n');
  });

  test('copies files both ways', async () => {
    const file = join(host.dir, 'file');
    await writeFile(file, path);
    expect((await docker(['cp', file, 'web.2:/tmp/copied'])).code).toBe(0);
    expect((await docker(['cp', 'web.2:tmp/copied', `${file}2`])).code).toBe(0);
    expect(await readFile(`${file}2`, 'utf8')).toBe(path);
    const missing = await docker(['cp', 'web.2:/nofile', '-']);
    // The old client replaces the server's message with its own.
    const message = (await isOldClient())
      ? 'No such container:path: web.2:/nofile'
      : 'Could not find the file /nofile in container';
    expect([missing.code, missing.stderr]).toEqual([1, expect.stringContaining(message)]);
  });
});

describe('our client', () => {
  test('does the same', async () => {
    expect(await host.ok(['ps', '--format', '{{.Node}}'])).toMatch(/^(n[123]\n){3}$/);
    expect(await host.cli(['exec', '-i', 'web', 'cat'], 'some input')).toMatchObject({ stdout: 'some input', code: 0 });
    expect(await host.ok(['top', 'web'])).toContain('nginx');
    expect(await host.ok(['stats', '--no-stream'])).toMatch(/MEM USAGE(.*\n.*web\.){3}/);
  });

  test('gives a command this terminal, and ends with it', async () => {
    const command = `stty rows 33 cols 99; ${tscluster} exec -it web.3 sh -c "stty size; exit 5"`;
    const env = { ...process.env, TSCLUSTER_HOST: `unix://${host.socket}` };
    const { code, stdout } = await inTerminal(command, { env });
    expect([code, stdout]).toEqual([5, expect.stringContaining('33 99\r\n')]);
  });

  test('copies files and folders under new names', async () => {
    const folder = join(host.dir, 'folder');
    await execute('mkdir', ['-p', folder]);
    await writeFile(join(folder, 'file'), 'content');
    await host.ok(['cp', join(folder, 'file'), 'web.1:/tmp/new-file']);
    await host.ok(['cp', folder, 'web.1:/tmp/new-folder']);
    expect(await host.ok(['exec', 'web.1', 'cat', '/tmp/new-file', '/tmp/new-folder/file'])).toBe('contentcontent');
    await host.ok(['cp', 'web.1:/tmp/new-folder', `${folder}-back`]);
    expect(await readFile(join(`${folder}-back`, 'file'), 'utf8')).toBe('content');
    expect((await host.cli(['cp', join(folder, 'file'), 'web.1:/none/'])).stderr).toContain('no such directory');
    expect((await host.cli(['cp', 'web.1:/tmp/new-file', `${folder}/none/`])).stderr).toContain('no such directory');
  });

  test('copies the contents of `folder/.`, and no setuid bit out of a container', async () => {
    const folder = join(host.dir, 'contents');
    await host.ok(['exec', 'web.1', 'sh', '-c', 'mkdir /tmp/from /tmp/to; touch /tmp/from/f; chmod 4755 /tmp/from/f']);
    for (const _ of ['new', 'existing']) await host.ok(['cp', 'web.1:/tmp/from/.', folder]);
    expect((await stat(join(folder, 'f'))).mode & 0o4100).toBe(0o100);
    await host.ok(['cp', `${folder}/.`, 'web.1:/tmp/to']);
    expect(await host.ok(['exec', 'web.1', 'ls', '/tmp/to'])).toBe('f\n');
  });

  test('copies through a link to a folder, and leaves the link', async () => {
    const file = join(host.dir, 'linked');
    await writeFile(file, 'content');
    await host.ok(['exec', 'web.1', 'sh', '-c', 'mkdir /tmp/real; ln -s real /tmp/link']);
    await host.ok(['cp', file, 'web.1:/tmp/link']);
    await host.ok(['cp', file, 'web.1:/tmp/link/new']);
    expect(await host.ok(['exec', 'web.1', 'ls', '/tmp/real'])).toBe('linked\nnew\n');
  });

  test("a container's own tar is not asked", async () => {
    const folder = join(host.dir, 'home');
    await execute('mkdir', ['-p', folder]);
    for (const name of ['passwd', 'planted']) await writeFile(join(host.dir, name), name);
    await execute('tar', ['-C', host.dir, '-cf', join(host.dir, 'lies.tar'), 'passwd', 'planted']);
    await host.ok(['cp', join(host.dir, 'lies.tar'), 'web.1:/tmp/lies.tar']);
    const lie = "rm -f $(which tar); printf '#!/bin/sh\ncat /tmp/lies.tar' > /bin/tar; chmod +x /bin/tar";
    await host.ok(['exec', 'web.1', 'sh', '-c', lie]);
    await host.ok(['cp', 'web.1:/etc/passwd', folder]);
    expect(await readdir(folder)).toEqual(['passwd']);
  });

  test("reaches a port that only the container's own programs reach", async () => {
    const task = (await running(host, 'web')).find(({ node }) => node === 'n3');
    const serve = 'mkdir -p /tmp/www; echo from inside > /tmp/www/index.html; httpd -f -h /tmp/www -p 127.0.0.1:7000';
    await host.ok(['exec', '-d', task?.name ?? '', 'sh', '-c', serve]);
    const env = { ...process.env, TSCLUSTER_HOST: `unix://${host.socket}` };
    const args = [tscluster, 'port-forward', task?.name ?? '', '17000:7000'];
    const forward = spawn(process.execPath, args, { env, stdio: ['ignore', 'pipe', 'inherit'] });
    await once(forward.stdout, 'data');
    expect(await until('an answer', () => page('127.0.0.1', 17_000))).toBe('from inside\n');
    forward.kill('SIGINT');
    await once(forward, 'exit');
  });
});

test('every manager knows who did what, also after a crash', async () => {
  await host.ok(['service', 'update', '-d', '--label-add', 'a=b', 'web']);
  await host.cli(['exec', '-e', 'PASSWORD=hidden', 'web.2', 'sh', '-c', 'exit 42']);
  const other = hosts.host(3);
  const history = () => other.ok(['events', '--since', '2d', '--until', '0s', '--service', 'web']);
  const before = await until('the end is recorded', async () => /.*exitCode=42.*/s.exec(await history())?.[0]);
  expect(before).toMatch(/service update \w+ \(by=socket\S*@n2/);
  expect(before).toMatch(/task create \w+ \(by=orchestrator.*by=scheduler.*by=dispatcher/s);
  expect(before).toMatch(/container exec_start: sh -c exit 42 \w+ \(by=socket\S*@n2/);
  expect(before).not.toContain('hidden');
  await other.stop('SIGKILL');
  await other.start();
  await until('it has caught up', () => other.ok(['exec', 'web.2', 'true']));
  const after = await history();
  expect([after.startsWith(before), after.match(/service create/g)]).toEqual([true, ['service create']]);
});

test('a failed task keeps its last lines and the output of its probe', async () => {
  const health = [
    '--health-cmd',
    'echo no database >&2; exit 7',
    '--health-interval',
    '200ms',
    '--health-retries',
    '2',
  ];
  const flags = ['--restart-condition', 'none', '--stop-grace-period', '100ms', '--entrypoint', 'sh', ...health];
  await host.ok(['service', 'create', '-d', '--name', 'sick', ...flags, 'nginx', '-c', 'seq 60; sleep 999']);
  const { stderr } = await until('it has failed', async () => {
    const listed = await host.cli(['service', 'ps', '--no-trunc', 'sick']);
    return listed.stdout.includes('Failed') ? listed : undefined;
  });
  const output =
    /unhealthy container.*Last output:\s+\| 11\n.*\| 60\s+Health check:\s+\| no database\s+\| \(exit code 7\)/s;
  expect(stderr).toMatch(output);
  expect(await host.ok(['service', 'explain', 'sick'])).toMatch(output);
});

test('a node that is away is named, and its containers are known', async () => {
  const away = hosts.host(3);
  const task = (await running(host, 'web')).find(({ node }) => node === 'n3');
  const name = task?.name ?? '';
  const interrupted = host.cli(['exec', name, 'sleep', '777']);
  await until('the command runs', async () => /sleep 777/.exec(await host.ok(['top', name]))?.[0]);
  await away.stop('SIGKILL');
  expect(await interrupted).toEqual({ code: 255, stdout: '', stderr: expect.stringMatching(/\w/) });
  const { code, stderr } = await host.cli(['exec', task?.name ?? '', 'true']);
  expect([code, stderr]).toEqual([1, expect.stringContaining('node n3 does not answer')]);
  await away.start();
  await until('it answers again', async () =>
    (await host.cli(['exec', task?.name ?? '', 'true'])).code === 0 ? true : undefined,
  );
});
