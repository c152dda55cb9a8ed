/**
 * Walks the rule book: a node carries out each option that the managers accept, and they refuse
 * every other one.
 */
import { beforeAll, expect, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { taskRules } from '../../model/rules/service.ts';
import type { Type } from '../../model/rules/types.ts';
import type { TaskSpec } from '../../model/spec.ts';
import { assignedTask } from '../testing/tasks.ts';
import type { ExecutorContext } from './context.ts';
import { ContainerController } from './controller.ts';
import { Status } from './gen/containerd/task.ts';

const file = { Name: 'target', UID: '5', GID: '6', Mode: 0o400 };

/** Every option that is supported, with a value that is not its default. */
const everything: TaskSpec = {
  ContainerSpec: {
    Image: 'nginx:2',
    Labels: { a: 'b' },
    Command: ['/run'],
    Args: ['it'],
    Hostname: 'web-{{.Task.Slot}}',
    Env: ['A=b'],
    Dir: '/srv',
    User: '1:2',
    Groups: ['3'],
    Init: true,
    StopSignal: 'SIGQUIT',
    TTY: true,
    OpenStdin: true,
    ReadOnly: true,
    Mounts: [
      {
        Type: 'bind',
        Source: '/new',
        Target: '/bind',
        ReadOnly: true,
        Consistency: 'cached',
        BindOptions: { Propagation: 'shared', NonRecursive: true, CreateMountpoint: true },
      },
      { Type: 'bind', Source: '/a', Target: '/a', ReadOnly: true, BindOptions: { ReadOnlyNonRecursive: true } },
      { Type: 'bind', Source: '/b', Target: '/b', ReadOnly: true, BindOptions: { ReadOnlyForceRecursive: true } },
      { Type: 'volume', Source: 'data', Target: '/volume', VolumeOptions: { NoCopy: true, Labels: { c: 'd' } } },
      {
        Type: 'volume',
        Source: 'share',
        Target: '/share',
        VolumeOptions: {
          Subpath: 'a/b',
          DriverConfig: { Name: 'local', Options: { type: 'nfs', device: 'nas:/srv' } },
        },
      },
      { Type: 'tmpfs', Target: '/tmpfs', TmpfsOptions: { SizeBytes: 4096, Mode: 0o700, Options: [['exec']] } },
    ],
    StopGracePeriod: 3e9,
    Healthcheck: {
      Test: ['CMD', 'true'],
      Interval: 1e9,
      Timeout: 2e9,
      StartPeriod: 3e9,
      StartInterval: 4e9,
      Retries: 5,
    },
    Hosts: ['10.9.9.9 db'],
    DNSConfig: { Nameservers: ['9.9.9.9'], Search: ['example.org'], Options: ['ndots:2'] },
    Secrets: [{ File: file, SecretID: 's1', SecretName: 'password' }],
    Configs: [{ File: { ...file, Name: '/etc/app' }, ConfigID: 'c1', ConfigName: 'app' }],
    Isolation: 'default',
    Sysctls: { 'net.core.somaxconn': '1024' },
    CapabilityAdd: ['net_admin'],
    CapabilityDrop: ['CAP_CHOWN'],
    Ulimits: [{ Name: 'nofile', Soft: 1, Hard: 2 }],
    OomScoreAdj: 7,
    Privileges: {
      SELinuxContext: { Disable: true },
      Seccomp: { Mode: 'unconfined' },
      AppArmor: { Mode: 'disabled' },
      NoNewPrivileges: true,
    },
  },
  Resources: {
    Limits: { NanoCPUs: 1e9, MemoryBytes: 64e6, Pids: 100 },
    Reservations: {
      NanoCPUs: 1e9,
      MemoryBytes: 32e6,
      GenericResources: [{ DiscreteResourceSpec: { Kind: 'gpu', Value: 1 } }],
    },
  },
  RestartPolicy: { Condition: 'none', Delay: 1, MaxAttempts: 2, Window: 3 },
  Placement: {
    Constraints: ['node.role == worker'],
    Preferences: [{ Spread: { SpreadDescriptor: 'node.labels.az' } }],
    MaxReplicas: 1,
    Platforms: [{ Architecture: 'amd64', OS: 'linux' }],
  },
  Networks: [{ Target: 'none', Aliases: ['db'], DriverOpts: {} }],
  LogDriver: { Name: 'local', Options: { 'max-size': '1m' } },
  ForceUpdate: 1,
  Runtime: 'container',
};

/** Options that change nothing on the node, with the reason. */
const elsewhere: Readonly<Record<string, string>> = {
  'ContainerSpec.Labels': 'clients read them',
  'ContainerSpec.Isolation': 'there is one value',
  'ContainerSpec.Mounts.Consistency': 'Docker on macOS alone knows it',
  'ContainerSpec.Mounts.BindOptions.ReadOnlyForceRecursive': 'the default, where the node can do it',
  'ContainerSpec.Privileges.SELinuxContext.Disable': 'no container has an SELinux label',
  'Resources.Reservations.NanoCPUs': 'the scheduler',
  'Resources.Reservations.GenericResources': 'the scheduler',
  RestartPolicy: 'the orchestrator',
  Placement: 'the scheduler',
  'Networks.Aliases': 'the dispatcher: names are part of network records',
  'Networks.DriverOpts': 'the control API refuses any',
  'LogDriver.Name': 'every driver but none keeps files',
  ForceUpdate: 'the orchestrator',
  Runtime: 'there is one value',
};

function pathsOf({ options }: Type<unknown>, above = ''): string[] {
  return Object.entries(options ?? {}).flatMap(([key, type]) =>
    type.options === undefined ? [`${above}${key}`] : pathsOf(type, `${above}${key}.`),
  );
}

/**
 * A copy in which `change` has been called with each object that can hold the last key of `path`.
 */
function changed(spec: TaskSpec, path: string, change: (holder: Record<string, unknown>, key: string) => void) {
  const copy = structuredClone(spec);
  const keys = path.split('.');
  const last = keys.pop() ?? '';
  let holders: unknown[] = [copy];
  for (const key of keys) holders = holders.flatMap((holder) => (holder as Record<string, unknown>)[key] ?? []);
  for (const holder of holders) change(holder as Record<string, unknown>, last);
  return copy;
}

/** What a task makes of its node, from start to stop: the calls of the node's ports. */
async function carriedOut(spec: TaskSpec): Promise<string> {
  const calls: unknown[] = [];
  const port = (answers: Readonly<Record<string, unknown>>) =>
    new Proxy(answers, {
      get:
        (_, method) =>
        (...args: unknown[]) => {
          calls.push([method, ...args]);
          const answer = answers[String(method)];
          return typeof answer === 'function' ? (answer as (...given: unknown[]) => unknown)(...args) : answer;
        },
    });
  const ended = Promise.withResolvers<object>();
  const process = { pid: 1, status: Status.RUNNING };
  const sandbox = { netnsPath: '/n', hostsPath: '/h', resolvConfPath: '/r', hostnamePath: '/m' };
  const image = {
    os: 'linux',
    architecture: 'amd64',
    variant: '',
    entrypoint: ['/entry'],
    command: ['serve'],
    env: [],
    workingDir: '',
    user: '',
    stopSignal: '',
    volumes: [],
    shell: [],
    healthcheck: undefined,
    diffIds: [],
  };
  const context = {
    clock: {
      now: () => 0,
      monotonic: () => 0,
      timer(delayMs: number, act: () => void) {
        calls.push(['timer', delayMs]);
        const timer = setImmediate(act);
        return () => clearImmediate(timer);
      },
    },
    log: silentLog,
    host: {
      hostname: 'h',
      arch: 'x64',
      kernel: '6.1.0',
      capabilities: [],
      swapAccounting: true,
      cgroupV2: true,
      nofile: 9,
    },
    platform: { architecture: 'x86_64', os: 'linux' },
    cgroupParent: '/tscluster',
    stopped: new AbortController().signal,
    runtime: port({
      create: 1,
      process,
      wait: () => ended.promise,
      kill: (_id: string, _signal: number, all: boolean) => all && ended.resolve({ exitStatus: 0, at: 0 }),
      deleteTask: Promise.resolve(),
    }),
    pauses: {
      start: (_id: string, _signal: AbortSignal, start: () => unknown) => start(),
      probe: (_id: string, probe: () => unknown) => probe(),
      beforeStop: () => {},
    },
    ociRuntimes: { get: () => ({ shim: 'runc' }) },
    states: port({ openInput: '/input' }),
    network: port({ attach: Promise.resolve(sandbox), detach: Promise.resolve() }),
    images: port({ ensure: Promise.resolve({ name: 'i', chainId: '', config: image }) }),
    volumes: port({ use: '/volume', hasBindSource: true, release: Promise.resolve(), usedBy: [] }),
    taskFiles: port({ write: [], erase: Promise.resolve() }),
    imageFiles: { of: () => ({ passwd: '', group: '', dockerFiles: { needsMarker: true, mtabFolders: [] } }) },
    initProgram: () => '/tini',
    canProtectSubmounts: async () => true,
    appArmor: { profile: () => 'some-profile' },
    snapshotter: () => 'overlayfs',
    logOf: (_id: string, limits: unknown) =>
      port({ limits: calls.push(limits), outputs: {}, finish: Promise.resolve() }),
    forwardLog() {},
    devices: { allowed: [], broken() {} },
  } as unknown as ExecutorContext;
  const dependencies = { secret: data, config: data };
  const controller = new ContainerController(context, assignedTask('t1', { spec }), dependencies as never);
  await controller.prepare(new AbortController().signal);
  await controller.shutdown();
  return JSON.stringify(calls, (key, value) => (key === 'signalledAtUptimeMs' ? 0 : value));
}

const data = (id: string) => ({ id, spec: { Data: Buffer.from(id).toString('base64') } });

async function outcome(spec: TaskSpec): Promise<string> {
  try {
    return await carriedOut(spec);
  } catch (error) {
    return `refused: ${String(error)}`;
  }
}

let usual = '';
beforeAll(async () => {
  usual = await outcome(everything);
});

test('a task with every option is carried out, each time alike', async () => {
  expect(usual).toContain('somaxconn');
  expect(await outcome(everything)).toBe(usual);
});

test.each(pathsOf(taskRules))('%s', async (path) => {
  let isGiven = false;
  const without = changed(everything, path, (holder, key) => {
    isGiven ||= holder[key] !== undefined;
    delete holder[key];
  });
  const isElsewhere = Object.keys(elsewhere).some((part) => path === part || path.startsWith(`${part}.`));
  if (isGiven || isElsewhere) return expect((await outcome(without)) === usual).toBe(isElsewhere);
  const given = changed(everything, path, (holder, key) => {
    holder[key] = 'something';
  });
  expect(() => taskRules.check(given)).toThrow('not supported yet');
});
