/** The containerd driver against a real containerd, runc and registry. Needs root. */
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { flatten } from '../../src/lib/testing/flatten.ts';
import type { AssignedTask, LogLine, LogQuery } from '../../src/model/messages/assignment.ts';
import type { ContainerSpec, TaskSpec } from '../../src/model/spec.ts';
import type { ContainerdExecutor } from '../../src/worker/containerd/executor.ts';
import { readCgroup } from '../../src/worker/containerd/host/cgroups.ts';
import type { Dependencies, ExecOptions } from '../../src/worker/executor/port.ts';
import { executorContract } from '../../src/worker/executor/testing/contract.ts';
import { TaskFiles } from '../../src/worker/storage/task-files.ts';
import { execute, until } from '../e2e/hosts.ts';
import { buildImage, busyboxFiles, busyboxImage, pushImage } from '../fixtures/images.ts';
import { type ContainerdHost, makeTask, startContainerdHost } from './containerd-host.ts';

const nothing: Dependencies = { secret: () => undefined, config: () => undefined };
const everything: LogQuery = { stdout: true, stderr: true, follow: false, tail: -1, since: 0, until: 0 };
const never = () => new AbortController().signal;

let host: ContainerdHost;
let executor: ContainerdExecutor;

beforeAll(async () => {
  host = await startContainerdHost();
  await pushImage(`http://${host.registry}`, 'library/busybox:latest', await busyboxImage());
  executor = host.executor();
});

afterAll(() => host.close());

if (process.env['TESTS_CONTAINERD'] === '2')
  test('the server and its shim are those of containerd 2', async () => {
    const { stdout } = await execute('ctr', ['--address', host.address, 'version']);
    expect(stdout).toMatch(/^Server:\s+Version:\s+v?2\./m);
    const controller = executor.controller(makeTask({ Command: ['sleep', '1000'], Init: true }), nothing);
    await controller.prepare(never());
    await controller.start(never());
    const status = readFileSync(`/proc/${(await controller.status()).pid}/status`, 'utf8');
    const shim = readlinkSync(`/proc/${status.match(/^PPid:\s+(\d+)/m)[1]}/exe`);
    expect((await execute(shim, ['-v'])).stdout).toMatch(/Version:\s+v?2\./);
    await controller.remove();
  });

const ending = new Map<string, string>();

const stopFile = ({ id }: AssignedTask) => join(host.directory, 'state/tasks', id, 'stop.json');

function makeStubborn(graceMs: number) {
  const gate = mkdtempSync(join(host.directory, 'stubborn-'));
  const times = { Interval: 1e8, StartInterval: 1e8, StartPeriod: 300e9, Timeout: 300e9 };
  const task = makeTask({
    Command: ['sh', '-c', 'trap "echo term" TERM; touch /gate/well; while true; do sleep 1000 & wait; done'],
    Mounts: [{ Type: 'bind', Source: gate, Target: '/gate' }],
    Healthcheck: { Test: ['CMD-SHELL', 'test -e /gate/well'], Retries: 1, ...times },
    StopGracePeriod: graceMs * 1e6,
  });
  return {
    task,
    failCheck: () => rmSync(join(gate, 'well')),
    signalled: () => until('the signal', async () => JSON.parse(await readFile(stopFile(task), 'utf8'))),
  };
}

executorContract('containerd', async () => {
  const own = host.executor();
  const made = [own];
  const tasks: string[] = [];
  const known = <T extends { readonly id: string }>(task: T): T => {
    tasks.push(task.id);
    return task;
  };
  // The process waits for a file on a shared mount, so that the suite decides when it ends.
  const gated = (script: string) => {
    const gate = join(host.directory, `gate-${tasks.length}-${made.length}-${process.hrtime.bigint()}`);
    mkdirSync(gate);
    const task = makeTask({
      Command: ['sh', '-c', `while [ ! -e /gate/open ]; do sleep 0.02; done; ${script}`],
      Mounts: [{ Type: 'bind', Source: gate, Target: '/gate' }],
    });
    ending.set(task.id, gate);
    return known(task);
  };
  return {
    executor: own,
    restarted: async () => {
      await own.close();
      const next = host.executor();
      made.push(next);
      return next;
    },
    longTask: () => known(makeTask({ Command: ['sleep', '1000'], Init: true })),
    endingTask: (exitCode) => gated(`exit ${exitCode}`),
    finish: (taskId) => writeFileSync(join(ending.get(taskId) ?? '', 'open'), ''),
    printingTask: () => gated('echo line-1; echo line-2; echo line-3'),
    stubbornTask: (graceMs) => {
      const stubborn = makeStubborn(graceMs);
      known(stubborn.task);
      return stubborn;
    },
    badTask: () => known(makeTask({ Image: `${host.registry}/nosuch:1` })),
    settle: (work) => work,
    close: async () => {
      const last = made.at(-1) ?? own;
      for (const id of tasks) await last.discard(id);
      for (const one of made) await one.close();
    },
  };
});

async function output(task: AssignedTask, dependencies = nothing, by = executor): Promise<string> {
  const controller = by.controller(task, dependencies);
  try {
    await controller.prepare(never());
    await controller.start(never());
    const { exitCode } = await controller.wait(never());
    const lines = await collect(by.logs(task.id, everything, never()));
    const text = lines.map((line) => line.text).join('');
    expect(exitCode, text).toBe(0);
    return text;
  } finally {
    await controller.remove();
  }
}

const shell = (script: string, container: Partial<ContainerSpec> = {}, spec: Partial<TaskSpec> = {}) =>
  makeTask({ Command: ['sh', '-c', script], ...container }, spec);

test('a discarded task stays removed, although its exit is awaited and its log is asked for', async () => {
  const task = makeTask({ Command: ['sleep', '1000'] });
  const controller = executor.controller(task, nothing);
  await controller.prepare(never());
  await controller.start(never());
  const exit = controller.wait(never()).catch((error: unknown) => error);
  const discarded = new AbortController();
  const read = async () => {
    while (!discarded.signal.aborted) await collect(executor.logs(task.id, everything, never())).catch(() => {});
  };
  await Promise.all([executor.discard(task.id).finally(() => discarded.abort()), read(), read()]);
  expect(await exit).toMatchObject({ kind: 'cancelled' });
  expect(await executor.existing()).not.toContain(task.id);
});

describe('commands in containers', () => {
  test('have the privileges, user, variables and folder that are asked for', async () => {
    const task = makeTask({ Command: ['sleep', '1000'], Init: true, Env: ['A=1', 'B=1'] });
    const allowing = host.executor({ allows: ['privileged'] });
    const controller = allowing.controller(task, nothing);
    await controller.prepare(never());
    await controller.start(never());
    const run = async (script: string, options: Partial<ExecOptions> = {}) => {
      const plain = {
        env: [],
        user: '',
        directory: '',
        privileged: false,
        terminal: false,
        input: false,
        output: true,
      };
      const command = await allowing.exec(task.id, { ...plain, ...options, args: ['sh', '-c', script] });
      const chunks: Uint8Array[] = [];
      for await (const bytes of command.stdout) chunks.push(bytes);
      return Buffer.concat(chunks).toString();
    };
    const all = readFileSync('/proc/self/status', 'utf8').match(/^CapBnd.*$/m)?.[0] ?? '';
    const capabilities = 'grep CapBnd /proc/self/status';
    expect(await run(capabilities)).toBe('CapBnd:\t00000000a80425fb\n');
    expect(await run(capabilities, { privileged: true })).toBe(`${all}\n`);
    const own = { user: 'www-data:nogroup', env: ['B=2', 'C=3'], directory: '/tmp' };
    expect(await run('id -u; id -g; echo $A $B $C; pwd', own)).toBe('33\n65534\n1 2 3\n/tmp\n');
    const size = { terminal: true, size: { width: 99, height: 33 } };
    expect(await run('stty size; echo $TERM', size)).toBe('33 99\r\nxterm\r\n');
    await controller.remove();
  });

  test('end with the agent that started them, unless they were left alone from the start', async () => {
    const task = makeTask({ Command: ['sleep', '1000'], Init: true });
    const agent = host.executor();
    const controller = agent.controller(task, nothing);
    await controller.prepare(never());
    await controller.start(never());
    const command = {
      env: [],
      user: '',
      directory: '',
      privileged: false,
      terminal: false,
      input: false,
      output: true,
    };
    const followed = await agent.exec(task.id, { ...command, args: ['sleep', '901'] });
    const alone = await agent.exec(task.id, { ...command, output: false, args: ['sleep', '902'] });
    const next = host.executor(); // the earlier one was killed
    while ((await next.processes(task.id)).some(({ pid }) => pid === followed.pid)) await setTimeout(20);
    expect((await next.processes(task.id)).map(({ pid }) => pid)).toContain(alone.pid);
    await controller.remove();
  });
});

describe('running containers', () => {
  test('output is kept apart by stream, a last line without newline too', async () => {
    const task = shell('echo out; printf err >&2; exit 7');
    const controller = executor.controller(task, nothing);
    await controller.prepare(never());
    await controller.start(never());
    expect(await controller.wait(never())).toMatchObject({ exitCode: 7 });
    const lines = await collect(executor.logs(task.id, everything, never()));
    expect(lines.map((line) => `${line.stream}:${line.text}`).sort()).toEqual(['stderr:err', 'stdout:out\n']);
    await controller.remove();
    expect(await executor.existing()).not.toContain(task.id);
  });

  test('environment, templates, user, groups, directory and hostname are what the spec says', async () => {
    const task = shell('echo $A $B $C; id -u; id -g; id -G; pwd; hostname; cat /etc/hostname', {
      Env: ['A=1', 'B={{.Service.Name}}.{{.Task.Slot}}', 'C={{index .Service.Labels "tier"}}-{{.Node.Hostname}}'],
      User: 'www-data',
      Groups: ['nogroup'],
      Dir: '/tmp/work',
      Hostname: '{{.Service.Name}}-{{.Task.Slot}}',
    });
    expect((await output(task)).split('\n')).toEqual([
      '1 web.2 front-test-host',
      '33',
      '33',
      '33 65534',
      '/tmp/work',
      'web-2',
      'web-2',
      '',
    ]);
  });

  test('an unknown user is refused in Docker words', async () => {
    const controller = executor.controller(shell('true', { User: 'alice' }), nothing);
    await expect(controller.prepare(never())).rejects.toThrow(
      'unable to find user alice: no matching entries in passwd file',
    );
    await controller.remove();
  });

  test('a command that is not in the image fails with the reason of the runtime', async () => {
    const controller = executor.controller(makeTask({ Command: ['/no/such'] }), nothing);
    await expect(controller.prepare(never())).rejects.toThrow(
      /starting container failed: .*no such file or directory/i,
    );
    await controller.remove();
  });

  test('privileges are the default ones: capabilities, system calls, hidden and read-only paths', async () => {
    const text = await output(
      shell(
        'grep CapEff /proc/self/status; grep Seccomp: /proc/self/status; unshare -m true 2>&1; ' +
          'ls /proc/acpi | wc -l; touch /proc/sys/x 2>&1; mount -t tmpfs x /tmp 2>&1; ' +
          'mkdir /sys/fs/cgroup/x 2>&1; true',
      ),
    );
    expect(text).toContain('CapEff:\t00000000a80425fb');
    expect(text).toContain('Seccomp:\t2');
    expect(text).toMatch(/cgroup\/x.*Read-only file system/);
    expect(text).toMatch(/unshare: .*Operation not permitted/);
    expect(text).toMatch(/permission denied|Operation not permitted/i);
  });

  test('capabilities, limits and flags of the task are applied', async () => {
    const task = shell(
      'grep -E "CapBnd|NoNewPrivs" /proc/self/status; ulimit -n; cat /proc/sys/net/ipv4/ip_forward; touch /x 2>&1; true',
      {
        CapabilityDrop: ['ALL'],
        CapabilityAdd: ['CAP_KILL'],
        Ulimits: [{ Name: 'nofile', Soft: 128, Hard: 256 }],
        Sysctls: { 'net.ipv4.ip_forward': '1' },
        ReadOnly: true,
        Privileges: { NoNewPrivileges: true },
      },
    );
    expect(await output(task)).toMatchInlineSnapshot(`
      "CapBnd:	0000000000000020
      NoNewPrivs:	1
      128
      1
      touch: /x: Read-only file system
      "
    `);
  });

  test('memory, cpu and process limits reach the cgroup, and running out of memory is named', async () => {
    const resources = { Limits: { MemoryBytes: 32 * 1024 * 1024, NanoCPUs: 500_000_000, Pids: 50 } };
    const task = shell('x=1; while true; do x=$x$x; done', {}, { Resources: resources });
    const controller = executor.controller(task, nothing);
    await controller.prepare(never());
    const cgroup = `/${host.namespace}/${task.id}`;
    expect(readCgroup(cgroup, 'memory', 'memory.limit_in_bytes', 'memory.max')).toBe('33554432\n');
    expect(readCgroup(cgroup, 'cpu', 'cpu.cfs_quota_us', 'cpu.max')).toMatch(/^50000( 100000)?\n$/);
    expect(readCgroup(cgroup, 'pids', 'pids.max')).toBe('50\n');
    await controller.start(never());
    expect(await controller.wait(never())).toMatchObject({ exitCode: 137, reason: 'out of memory' });
    await controller.remove();
  });

  test('a terminal merges both streams', async () => {
    const text = await output(shell('tty; echo $TERM; echo err >&2', { TTY: true }));
    expect(text).toBe('/dev/pts/0\r\nxterm\r\nerr\r\n');
  });

  test('the log driver none keeps nothing, also of a terminal', async () => {
    const spec = { LogDriver: { Name: 'none' } };
    expect(await output(shell('echo out; echo err >&2', {}, spec))).toBe('');
    expect(await output(shell('echo out', { TTY: true }, spec))).toBe('');
  });

  test('the image entrypoint and command follow Docker rules', async () => {
    const image = buildImage({
      files: busyboxFiles(),
      config: { Entrypoint: ['echo', 'entry'], Cmd: ['image'], Env: ['PATH=/bin'] },
    });
    await pushImage(`http://${host.registry}`, 'library/entry:latest', image);
    expect(await output(makeTask({ Image: 'entry' }))).toBe('entry image\n');
    expect(await output(makeTask({ Image: 'entry', Args: ['args'] }))).toBe('entry args\n');
    expect(await output(makeTask({ Image: 'entry', Command: ['echo', 'own'] }))).toBe('own\n');
  });

  test('an unsupported option is refused by name, before anything is made', async () => {
    const task = makeTask({ Privileges: { CredentialSpec: { File: 'x' } } });
    const controller = executor.controller(task, nothing);
    await expect(controller.prepare(never())).rejects.toMatchObject({
      kind: 'unimplemented',
      message: 'credential specs are not supported yet',
    });
    expect(await executor.existing()).not.toContain(task.id);
  });
});

describe('parts of the host', () => {
  let generous: ContainerdExecutor;
  beforeAll(() => {
    generous = host.executor({ allows: ['device', 'privileged', 'pid', 'ipc'] });
  });
  const withLabels = (task: AssignedTask, serviceLabels: Record<string, string>) => ({ ...task, serviceLabels });

  test('a device can be opened where the owner of the node allowed it, and nowhere else', async () => {
    const script = 'stat -c "%t:%T" /dev/other; head -c 0 /dev/other && echo opened; head -c 0 /dev/fuse 2>&1; true';
    const task = withLabels(shell(script), { 'tscluster.devices': '/dev/fuse:/dev/other' });
    expect(await output(task, nothing, generous)).toMatch(/^a:e5\nopened\nhead: \/dev\/fuse: No such file/);
    const controller = executor.controller(task, nothing);
    await expect(controller.prepare(never())).rejects.toThrow(
      'the owner of this node does not allow: device=/dev/fuse',
    );
    await controller.remove();
    const missing = generous.controller(withLabels(shell('true'), { 'tscluster.devices': '/dev/nope' }), nothing);
    await expect(missing.prepare(never())).rejects.toThrow('custom device "/dev/nope": no such file or directory');
    await missing.remove();
  });

  test('a privileged container mounts, and sees devices and the files of the kernel', async () => {
    const script =
      'mount -t tmpfs x /tmp && echo mounted; test -c /dev/fuse && echo device; touch /proc/sys/kernel/x 2>&1; grep Seccomp: /proc/self/status';
    const text = await output(withLabels(shell(script), { 'tscluster.privileged': 'true' }), nothing, generous);
    expect(text).toMatch(/^mounted\ndevice\n(?!.*Read-only).*\nSeccomp:\t0\n$/);
  });

  test('processes and shared memory of the host', async () => {
    const labels = { 'tscluster.pid': 'host', 'tscluster.ipc': 'host' };
    const text = await output(
      withLabels(shell('for n in pid ipc; do readlink /proc/self/ns/$n; done'), labels),
      nothing,
      generous,
    );
    expect(text.trim().split('\n')).toEqual(['pid', 'ipc'].map((kind) => readlinkSync(`/proc/self/ns/${kind}`)));
  });
});

describe('stopping', () => {
  const running = async (task: AssignedTask) => {
    const controller = executor.controller(task, nothing);
    await controller.prepare(never());
    await controller.start(never());
    return controller;
  };

  test('the stop signal of the task is sent, and the exit code reported', async () => {
    const script = 'trap "exit 9" USR1; echo ready; while true; do sleep 0.05; done';
    const task = shell(script, { StopSignal: 'SIGUSR1' });
    const controller = await running(task);
    const follow = flatten(executor.logs(task.id, { ...everything, follow: true }, never()));
    for await (const line of follow) if (line.text === 'ready\n') break;
    await controller.shutdown();
    expect(await controller.wait(never())).toMatchObject({ exitCode: 9 });
    await controller.remove();
  });

  test('an open standard input never ends, without one it has ended', async () => {
    expect(await output(shell('cat; echo ended'))).toBe('ended\n');
    const script = 'timeout 1 cat; echo $?';
    expect(await output(shell(script, { OpenStdin: true }))).toContain('143');
    expect(await output(shell(script, { OpenStdin: true, TTY: true }))).toContain('143');
  });

  test('what does not stop in its grace period is killed', async () => {
    const controller = await running(makeTask({ Command: ['sleep', '1000'], StopGracePeriod: 200_000_000 }));
    await controller.shutdown();
    expect(await controller.wait(never())).toMatchObject({ exitCode: 137 });
    await controller.remove();
  });

  test('an init process passes the signal on', async () => {
    const task = makeTask({ Command: ['sleep', '1000'], Init: true, StopGracePeriod: 60_000_000_000 });
    const controller = await running(task);
    await controller.shutdown();
    expect(await controller.wait(never())).toMatchObject({ exitCode: 143 });
    await controller.remove();
  });

  test('a container killed from outside ends with 137 and no reason', async () => {
    const controller = await running(makeTask({ Command: ['sleep', '1000'] }));
    const status = await controller.status();
    process.kill(status?.pid ?? 0, 'SIGKILL');
    const exit = await controller.wait(never());
    expect(exit.exitCode).toBe(137);
    expect(exit.reason).toBeUndefined();
    await controller.remove();
  });
});

describe('storage', () => {
  test('a named volume starts with the image content and keeps what tasks write', async () => {
    const mount = { Type: 'volume', Source: 'data', Target: '/home/app' };
    const image = buildImage({
      files: { ...busyboxFiles(), '/home/app/seed': { file: 'seed\n' }, '/home/app': { dir: true, mode: 0o750 } },
      config: {},
    });
    await pushImage(`http://${host.registry}`, 'library/seeded:latest', image);
    const first = shell('cat /home/app/seed; stat -c %a /home/app; echo more > /home/app/more', {
      Image: 'seeded',
      Mounts: [mount],
    });
    expect(await output(first)).toBe('seed\n750\n');
    expect(await output(shell('ls /home/app', { Mounts: [mount] }))).toBe('more\nseed\n');
    expect(
      await output(shell('touch /v/x 2>&1; true', { Mounts: [{ ...mount, Target: '/v', ReadOnly: true }] })),
    ).toContain('Read-only');
  });

  test('a volume with driver options is the file system that they name, and stays when the task goes', async () => {
    const device = join(host.directory, 'server');
    mkdirSync(device);
    const volume = (Options: Record<string, string>) => ({
      VolumeOptions: { DriverConfig: { Name: 'local', Options } },
    });
    const mounts = [
      { Type: 'volume', Source: 'files', Target: '/data', ...volume({ type: 'none', o: 'bind', device }) },
      {
        Type: 'volume',
        Source: 'quick',
        Target: '/quick',
        ...volume({ type: 'tmpfs', o: 'size=1m', device: 'tmpfs' }),
      },
    ];
    const task = shell('echo x > /data/x; grep -o " /quick .* tmpfs" /proc/self/mountinfo', { Mounts: mounts });
    expect(await output(task)).toContain('tmpfs');
    expect(readFileSync(join(device, 'x'), 'utf8')).toBe('x\n');
    expect(readFileSync('/proc/self/mountinfo', 'utf8')).not.toMatch(/mounts\/(files|quick)-/);
  });

  test('an anonymous volume goes with its task', async () => {
    const task = shell('echo x > /v/x; cat /v/x', { Mounts: [{ Type: 'volume', Target: '/v' }] });
    expect(await output(task)).toBe('x\n');
    expect(readdirSync(join(host.directory, 'state/volumes')).filter((name) => name.startsWith(task.id))).toEqual([]);
  });

  test("an image's VOLUME hides no files of the volume above it, unless the image has files there", async () => {
    const Volumes = { '/srv/data': {}, '/srv/code': {}, '/srv/new': {} };
    const image = buildImage({ files: { ...busyboxFiles(), '/srv/code/app': { file: 'new\n' } }, config: { Volumes } });
    await pushImage(`http://${host.registry}`, 'library/declaring:latest', image);
    const Mounts = [{ Type: 'volume', Source: 'above', Target: '/srv' }];
    await output(shell('cd /srv; mkdir data code; echo rows > data/rows; echo old > code/app', { Mounts }));
    const script = 'cat /srv/data/rows /srv/code/app; grep -o " /srv/[a-z]* " /proc/mounts | sort';
    expect(await output(shell(script, { Image: 'declaring', Mounts }))).toBe('rows\nnew\n /srv/code \n /srv/new \n');
  });

  test('binds and memory mounts are applied; a missing bind source is named', async () => {
    const source = join(host.directory, 'bind');
    mkdirSync(source);
    writeFileSync(join(source, 'file'), 'from host\n');
    const task = shell('cat /b/file; touch /b/x 2>&1; df /t | tail -1 | awk "{print \\$2}"', {
      Mounts: [
        { Type: 'bind', Source: source, Target: '/b', ReadOnly: true },
        { Type: 'tmpfs', Target: '/t', TmpfsOptions: { SizeBytes: 1024 * 1024 } },
      ],
    });
    expect(await output(task)).toBe('from host\ntouch: /b/x: Read-only file system\n1024\n');
    const bad = executor.controller(
      shell('true', { Mounts: [{ Type: 'bind', Source: '/no/such', Target: '/b' }] }),
      nothing,
    );
    await expect(bad.prepare(never())).rejects.toThrow(
      'invalid mount config for type "bind": bind source path does not exist: /no/such',
    );
    await bad.remove();
  });

  test('secrets and configs arrive with owner and mode, and leave the node when the container has ended', async () => {
    const data = (text: string) => Buffer.from(text).toString('base64');
    const dependencies: Dependencies = {
      secret: (id) => (id === 's1' ? { id, spec: { Name: 'password', Labels: {}, Data: data('hush') } } : undefined),
      config: (id) => (id === 'c1' ? { id, spec: { Name: 'site', Labels: {}, Data: data('page') } } : undefined),
    };
    const script =
      'cat /run/secrets/pw; echo; stat -c "%u %g %a" /run/secrets/pw; cat /etc/site.conf; echo; ' +
      'echo x 2>&1 > /run/secrets/pw; grep -E " /run/secrets/pw " /proc/mounts | cut -d" " -f3; true';
    const task = shell(script, {
      Secrets: [{ SecretID: 's1', SecretName: 'password', File: { Name: 'pw', UID: '33', GID: '34', Mode: 0o440 } }],
      Configs: [
        { ConfigID: 'c1', ConfigName: 'site', File: { Name: '/etc/site.conf', UID: '0', GID: '0', Mode: 0o444 } },
      ],
    });
    const controller = executor.controller(task, dependencies);
    await controller.prepare(never());
    const onNode = new TaskFiles(join(host.directory, 'state'));
    expect(await onNode.list()).toContain(task.id);
    await controller.start(never());
    expect(await controller.wait(never())).toMatchObject({ exitCode: 0 });
    expect(await onNode.list()).not.toContain(task.id);
    const lines = await collect(executor.logs(task.id, everything, never()));
    const text = lines.map((line) => line.text).join('');
    await controller.remove();
    expect(text).toContain('hush\n33 34 440\npage\n');
    expect(text).toContain('tmpfs');
    expect(await executor.existing()).not.toContain(task.id);
  });

  test('a secret that has not arrived is waited for, not a final failure', async () => {
    const task = shell('true', { Secrets: [{ SecretID: 'later', SecretName: 'later' }] });
    const controller = executor.controller(task, nothing);
    await expect(controller.prepare(never())).rejects.toMatchObject({ retryable: true });
    await controller.remove();
  });
});

describe('health', () => {
  const check = (script: string) => ({ Test: ['CMD-SHELL', script], Interval: 50_000_000, Timeout: 1e9, Retries: 2 });

  test('start resolves when the check passes first', async () => {
    const controller = executor.controller(
      shell('sleep 0.3; touch /ready; sleep 1000', {
        Healthcheck: { ...check('test -e /ready'), StartPeriod: 10e9, StartInterval: 5e7 },
      }),
      nothing,
    );
    await controller.prepare(never());
    const before = performance.now();
    await controller.start(never());
    expect(performance.now() - before).toBeGreaterThan(200);
    await controller.remove();
  });

  test('a listener hears each probe, also in the start period', async () => {
    const failsOnce = check('test -e /ready || { touch /ready; echo not yet; exit 3; }');
    const Healthcheck = { ...failsOnce, Timeout: 300e9, StartPeriod: 300e9 };
    const controller = executor.controller(shell('sleep 1000', { Healthcheck }), nothing);
    const heard = [];
    controller.watchProbes((failure) => heard.push(failure));
    await controller.prepare(never());
    await controller.start(never());
    expect(heard.slice(0, 2)).toEqual(['not yet\n(exit code 3)', undefined]);
    await controller.remove();
  });

  test('an unhealthy container is stopped and says so', async () => {
    const task = shell('sleep 1000', { Healthcheck: check('exit 1'), StopGracePeriod: 1_000_000 });
    const controller = executor.controller(task, nothing);
    await controller.prepare(never());
    await expect(controller.start(never())).rejects.toThrow('task: non-zero exit (137): unhealthy container');
    expect(await controller.wait(never())).toMatchObject({ exitCode: 137, reason: 'unhealthy container' });
    await controller.remove();
  });

  test('a container that ended unhealthy fails its start for the next agent, too, with the same exit', async () => {
    const task = shell('sleep 0.3; exit 3', { Healthcheck: { ...check('exit 1'), StartPeriod: 600e9 } });
    for (const agent of [host.executor(), host.executor()]) {
      const controller = agent.controller(task, nothing);
      await controller.prepare(never());
      await expect(controller.start(never())).rejects.toThrow('task: non-zero exit (3)');
      expect(await controller.wait(never())).toMatchObject({ exitCode: 3 });
      await agent.close();
    }
    await host.executor().discard(task.id);
  });

  test('a check that hangs counts as failed', async () => {
    const task = shell('sleep 1000', {
      Healthcheck: { ...check('sleep 1000'), Timeout: 100_000_000 },
      StopGracePeriod: 1_000_000,
    });
    const controller = executor.controller(task, nothing);
    await controller.prepare(never());
    await expect(controller.start(never())).rejects.toThrow('unhealthy container');
    await controller.remove();
  });
});

describe('restarts', () => {
  test('the grace period counts from the signal of the earlier agent', async () => {
    const dayMs = 86_400_000;
    const { task, signalled } = makeStubborn(dayMs);
    const earlier = host.executor();
    const controller = earlier.controller(task, nothing);
    await controller.prepare(never());
    await controller.start(never());
    controller.shutdown().catch(() => {});
    const { signalledAtUptimeMs } = await signalled();
    await earlier.close();
    writeFileSync(stopFile(task), JSON.stringify({ signalledAtUptimeMs: signalledAtUptimeMs - dayMs }));
    const next = host.executor().controller(task, nothing);
    await next.shutdown();
    expect(await next.status()).toMatchObject({ exitCode: 137 });
    await next.remove();
  });

  test('an earlier agent of the same process no longer acts on the check', async () => {
    const { task, signalled, failCheck } = makeStubborn(2_000);
    const agent = host.executor();
    const earlier = agent.controller(task, nothing);
    await earlier.prepare(never());
    await earlier.start(never());
    const later = agent.controller(task, nothing);
    await Promise.all([later.shutdown(), signalled().then(failCheck)]);
    expect(await collect(agent.logs(task.id, everything, never()))).toMatchObject([{ text: 'term\n' }]);
    await later.remove();
  });

  test('the container that follows a halted one gets its own signal', async () => {
    const task = makeTask({ Command: ['sleep', '1000'], Init: true, StopGracePeriod: 86_400e9 });
    for (const step of ['halt', 'shutdown']) {
      const agent = host.executor();
      const controller = agent.controller(task, nothing);
      await controller.prepare(never());
      await controller.start(never());
      await until('init has its child', async () => (await agent.processes(task.id))[1]);
      await controller[step]();
      expect(await controller.status()).toMatchObject({ exitCode: 143 });
      await agent.close();
    }
    await host.executor().discard(task.id);
  });

  test('a wait goes on over a killed containerd, and learns of an exit that happened without it', async () => {
    const gate = join(host.directory, 'restart-gate');
    mkdirSync(gate);
    const script = 'echo before; while [ ! -e /gate/open ]; do sleep 0.02; done; echo after; exit 6';
    const task = shell(script, { Mounts: [{ Type: 'bind', Source: gate, Target: '/gate' }] });
    const controller = executor.controller(task, nothing);
    await controller.prepare(never());
    await controller.start(never());
    const exit = controller.wait(never());
    await host.stopContainerd();
    writeFileSync(join(gate, 'open'), '');
    await expect(executor.probe()).rejects.toThrow(
      `Cannot connect to containerd at unix://${host.address}: is it running? Start it with "systemctl start containerd", or install it with: apt-get install containerd`,
    );
    await host.restartContainerd();
    // Only containerd 1.6 still asks a shim for the exit that it missed.
    const forgotten = { exitCode: 137, reason: 'the container is gone, and its real exit code is unknown' };
    expect(await exit).toMatchObject(/^v?1\.6\./.test(await executor.probe()) ? { exitCode: 6 } : forgotten);
    const lines = await collect(executor.logs(task.id, everything, never()));
    expect(lines.map((line) => line.text)).toEqual(['before\n', 'after\n']);
    await controller.remove();
  });

  test('a container is created although containerd died during the first attempt', async () => {
    // This runc announces its first `create` and hangs in it, so the shim never gets a process.
    const runc = join(host.directory, 'hanging-runc');
    const signal = `${runc}.fifo`;
    const hang = `mkdir ${runc}.once 2>/dev/null && echo > ${signal} && exec sleep 60`;
    writeFileSync(runc, `#!/bin/sh\ncase "$*" in *' create '*) ${hang} ;; esac\nexec runc "$@"\n`, { mode: 0o755 });
    await execute('mkfifo', [signal]);
    const task = { ...shell('exit 6'), serviceLabels: { 'tscluster.runtime': 'hanging' } };
    const controller = host.executor({ runtimes: { hanging: runc } }).controller(task, nothing);
    const first = controller.prepare(never()).catch((error: unknown) => error);
    await readFile(signal);
    await host.restartContainerd();
    expect(await first).toMatchObject({ kind: 'unavailable' });
    await controller.prepare(never());
    await controller.start(never());
    expect(await controller.wait(never())).toMatchObject({ exitCode: 6 });
    await controller.remove();
  });

  test('a new agent goes on with the log of an old one, without losing or repeating a line', async () => {
    const script = 'i=0; while [ $i -lt 300 ]; do echo line-$i; i=$((i+1)); usleep 2000; done';
    const old = host.executor();
    const task = shell(script);
    const before = old.controller(task, nothing);
    await before.prepare(never());
    await before.start(never());
    const follow = flatten(old.logs(task.id, { ...everything, follow: true }, never()));
    for await (const line of follow) if (line.text === 'line-20\n') break;
    await old.close();
    const next = host.executor();
    const controller = next.controller(task, nothing);
    expect(await controller.wait(never())).toMatchObject({ exitCode: 0 });
    const lines = await collect(next.logs(task.id, everything, never()));
    expect(lines.map((line) => line.text)).toEqual(Array.from({ length: 300 }, (_, at) => `line-${at}\n`));
    await controller.remove();
    await next.close();
  });

  test('a log server gets every line once, also those that were written while no agent ran', async () => {
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    let received = '';
    server.on('connection', (socket) => socket.on('data', (data) => (received += String(data))));
    const { port } = server.address() as AddressInfo;
    const Options = { 'syslog-address': `tcp://127.0.0.1:${port}` };
    const script = 'echo line-0; while [ ! -e /gate/open ]; do usleep 2000; done; echo line-1; echo line-2';
    const gate = join(host.directory, 'gate-of-log');
    mkdirSync(gate);
    const Mounts = [{ Type: 'bind' as const, Source: gate, Target: '/gate' }];
    const task = shell(script, { Mounts }, { LogDriver: { Name: 'syslog', Options } });
    const old = host.executor();
    const before = old.controller(task, nothing);
    await before.prepare(never());
    await before.start(never());
    await expect.poll(() => received).toContain('line-0');
    await old.close();
    writeFileSync(join(gate, 'open'), '');
    const next = host.executor();
    const controller = next.controller(task, nothing);
    await controller.wait(never());
    await controller.remove();
    await next.close();
    await expect.poll(() => received.match(/line-\d/g)).toEqual(['line-0', 'line-1', 'line-2']);
    server.close();
  });

  test('host-mode ports are known again after a restart of the agent', async () => {
    const port = { TargetPort: 80, PublishedPort: 18080, PublishMode: 'host', Protocol: 'tcp' };
    const task = { ...makeTask({ Command: ['sleep', '1000'], Init: true }), endpoint: { Ports: [port] } };
    const old = host.executor();
    const before = old.controller(task, nothing);
    await before.prepare(never());
    await before.start(never());
    expect(before.ports()).toEqual([port]);
    await old.close();
    const next = host.executor();
    const controller = next.controller(task, nothing);
    await controller.prepare(never());
    await controller.start(never());
    expect(controller.ports()).toEqual([port]);
    await controller.remove();
    await next.close();
  });
});

async function collect(batches: AsyncIterable<readonly LogLine[]>): Promise<LogLine[]> {
  const all: LogLine[] = [];
  for await (const lines of batches) all.push(...lines);
  return all;
}
