/**
 * Whether crun works on this host. It starts containers sooner than runc, but refuses some hosts,
 * such as those that mix both versions of cgroups. Only a container that runs proves it.
 */
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { makeFolder } from '../../../lib/atomic-file.ts';
import { ClusterError } from '../../../lib/errors.ts';
import { run } from '../../system/run.ts';
import { defaultSeccomp, isAtLeast } from '../spec/seccomp.ts';
import type { HostFacts } from '../spec/spec.ts';

export interface CrunTestOptions {
  /** For the container's bundle and crun's state. */
  readonly directory: string;
  readonly cgroupParent: string;
  readonly host: Pick<HostFacts, 'arch' | 'kernel'>;
}

const id = 'crun-trial';
const limitMs = 10_000;

/** Runs the host's `true` in a container. Returns crun's version, or rejects with the reason. */
export async function tryCrun(binary: string, trial: CrunTestOptions): Promise<string> {
  const about = await run(binary, ['--version']);
  const version = /^crun version (\S+)/.exec(about)?.[1] ?? '';
  // Old versions ignore mount options that they lack, such as recursive read-only.
  if (!isAtLeast(version, 1, 8)) throw new ClusterError('failed_precondition', `crun ${version} is older than 1.8`);
  // Built without these libraries, crun starts containers all the same, but unprotected.
  const lacking = ['SECCOMP', 'CAP'].filter((feature) => !about.split(/\s/).includes(`+${feature}`));
  if (lacking.length > 0) throw new ClusterError('failed_precondition', `crun was built without ${lacking.join(', ')}`);
  const { directory } = trial;
  await makeFolder(join(directory, 'rootfs'));
  await writeFile(join(directory, 'config.json'), JSON.stringify(trialSpec(trial)));
  const crun = (...args: string[]) => run(binary, ['--root', join(directory, 'state'), ...args, id], { limitMs });
  if (existsSync(join(directory, 'state', id))) await crun('delete', '--force'); // left by a kill
  await crun('run', '--bundle', directory);
  return version;
}

function trialSpec({ cgroupParent, host: { arch, kernel } }: CrunTestOptions) {
  const system = ['/bin', '/lib', '/lib64', '/usr'].filter((path) => existsSync(path));
  return {
    ociVersion: '1.0.2',
    process: { args: ['true'], env: ['PATH=/usr/bin:/bin'], cwd: '/', user: { uid: 0, gid: 0 } },
    root: { path: 'rootfs' },
    mounts: [
      { destination: '/proc', type: 'proc', source: 'proc' },
      { destination: '/dev', type: 'tmpfs', source: 'tmpfs' },
      { destination: '/sys/fs/cgroup', type: 'cgroup', source: 'cgroup', options: ['ro'] },
      ...system.map((path) => ({ destination: path, type: 'bind', source: path, options: ['bind', 'ro'] })),
    ],
    linux: {
      cgroupsPath: `${cgroupParent}/${id}`,
      resources: { devices: [{ allow: false, access: 'rwm' }] },
      namespaces: ['mount', 'pid', 'ipc', 'uts', 'network'].map((type) => ({ type })),
      seccomp: defaultSeccomp({ arch, kernel, capabilities: [] }),
    },
  };
}
