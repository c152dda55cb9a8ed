import type { ManagerBackend, NodeInfo } from '../../model/messages/control.ts';
import type { Problem } from '../../model/problem.ts';
import { logDrivers } from '../../model/values/log-targets.ts';
import { type Found, factsOf } from '../../problems/facts.ts';
import { problemsOf } from '../../problems/index.ts';
import { ownProblems, reportedProblems } from '../../problems/nodes.ts';
import { time } from '../common.ts';
import type { ApiContext } from '../context.ts';
import { maskCluster } from '../passwords.ts';
import { apiVersionMax, apiVersionMin } from '../respond.ts';
import { convertCluster } from '../swarm/convert.ts';

/** Returns the `Swarm` header of `/_ping`. */
export function swarmHeader(info: NodeInfo): string {
  return info.state === 'active' ? `active/${info.role ?? 'worker'}` : info.state;
}

export function convertVersion(info: NodeInfo, version: string) {
  const details = {
    ApiVersion: apiVersionMax,
    MinAPIVersion: apiVersionMin,
    Os: info.os,
    Arch: goArchitecture(info.architecture),
    KernelVersion: info.kernel,
    GitCommit: version.split('+')[1] ?? '',
    GoVersion: '',
    BuildTime: '',
  };
  return {
    Platform: { Name: 'tscluster' },
    Components: [
      { Name: 'Engine', Version: version, Details: { ...details, Experimental: 'false' } },
      { Name: info.runtime.name, Version: info.runtime.version, Details: { GitCommit: '' } },
      ...(info.runtime.runc === undefined
        ? []
        : [{ Name: 'runc', Version: info.runtime.runc, Details: { GitCommit: '' } }]),
    ],
    Version: version,
    ...details,
  };
}

export function convertInfo(
  context: ApiContext,
  info: NodeInfo,
  backend: ManagerBackend | undefined,
  hasWarnings: boolean,
) {
  const { running, stopped } = info.containers;
  // A limited access gets no warnings, because they may be about any stack.
  const warnings =
    context.limited || !hasWarnings ? [] : infoProblems(info, backend, context.clock.now()).map(({ text }) => text);
  const { defaultRuntime = 'runc' } = info.runtime;
  return {
    ID: info.nodeId,
    ...(context.limited && { LimitedAccess: true }),
    Containers: running + stopped,
    ContainersRunning: running,
    ContainersPaused: 0,
    ContainersStopped: stopped,
    Images: 0,
    Driver: info.runtime.snapshotter,
    DriverStatus: [['driver-type', 'io.containerd.snapshotter.v1']],
    Plugins: {
      Volume: ['local'],
      Network: ['bridge', 'host', 'ipvlan', 'macvlan', 'null', 'overlay'],
      Authorization: null,
      Log: logDrivers,
    },
    ...hostFacts(info),
    SystemTime: time(context.clock.now()),
    ServerVersion: context.version,
    Name: info.hostname,
    DockerRootDir: info.dataDir,
    Labels: [],
    ExperimentalBuild: false,
    LiveRestoreEnabled: true,
    Swarm: convertSwarmInfo(info, backend),
    Runtimes: Object.fromEntries(
      Object.entries({ runc: 'runc', [defaultRuntime]: defaultRuntime, ...info.runtime.named }).map(([name, path]) => [
        name,
        { path },
      ]),
    ),
    DefaultRuntime: defaultRuntime,
    InitBinary: '',
    ContainerdCommit: { ID: info.runtime.version },
    RuncCommit: { ID: info.runtime.runc ?? '' },
    InitCommit: { ID: '' },
    SecurityOptions: [...(info.runtime.appArmor === true ? ['name=apparmor'] : []), 'name=seccomp,profile=builtin'],
    Warnings: warnings.length > 0 ? warnings : null,
    RegistryConfig: {
      Mirrors: info.registryMirrors,
      InsecureRegistryCIDRs: info.insecureRegistries.filter((name) => name.includes('/')),
      IndexConfigs: Object.fromEntries(
        info.insecureRegistries
          .filter((name) => !name.includes('/'))
          .map((name) => [name, { Name: name, Mirrors: [], Secure: false, Official: false }]),
      ),
    },
  };
}

/** Lists the problems of the cluster and its nodes, except what `node ls` shows in its columns. */
function infoProblems(info: NodeInfo, backend: ManagerBackend | undefined, now: number): readonly (Found | Problem)[] {
  if (backend === undefined)
    return [...reportedProblems(info.hostname, info.networks?.problems ?? []), ...ownProblems(info)];
  const problems = problemsOf(factsOf(backend, info, now), []);
  return problems.filter(({ code }) => !['node-down', 'manager-unreachable', 'no-leader'].includes(code));
}

function hostFacts(info: NodeInfo) {
  return {
    MemoryLimit: true,
    SwapLimit: info.runtime.swapLimit ?? false,
    CpuCfsPeriod: true,
    CpuCfsQuota: true,
    CPUShares: true,
    CPUSet: true,
    PidsLimit: true,
    IPv4Forwarding: true,
    OomKillDisable: false,
    Debug: false,
    NFd: 0,
    NGoroutines: 0,
    NEventsListener: 0,
    LoggingDriver: 'json-file',
    CgroupDriver: 'cgroupfs',
    CgroupVersion: info.cgroupVersion ?? '',
    KernelVersion: info.kernel,
    OperatingSystem: 'Linux',
    OSVersion: '',
    OSType: info.os,
    Architecture: info.architecture,
    IndexServerAddress: 'https://index.docker.io/v1/',
    NCPU: info.cpus,
    MemTotal: info.memoryBytes,
  };
}

function convertSwarmInfo(info: NodeInfo, backend: ManagerBackend | undefined) {
  const { dataPathAddr, addressNotes = [] } = info;
  const head = {
    NodeID: info.nodeId,
    NodeAddr: info.nodeAddr,
    LocalNodeState: info.state,
    ControlAvailable: backend !== undefined,
    Error: info.error,
    RemoteManagers:
      info.managers.length === 0 ? null : info.managers.map(({ nodeId, addr }) => ({ NodeID: nodeId, Addr: addr })),
    ...(dataPathAddr === undefined && addressNotes.length === 0
      ? {}
      : { TsCluster: { DataPathAddr: dataPathAddr, AddressNotes: addressNotes } }),
  };
  const cluster = backend?.view.cluster();
  if (backend === undefined || cluster === undefined) return head;
  const managers = [...backend.view.list('node')].filter((node) => node.spec.Role === 'manager').length;
  return {
    ...head,
    Nodes: backend.view.count('node'),
    Managers: managers,
    Cluster: convertCluster(maskCluster(cluster)),
  };
}

function goArchitecture(architecture: string): string {
  const names: Readonly<Record<string, string>> = { x86_64: 'amd64', aarch64: 'arm64' };
  return names[architecture] ?? architecture;
}
