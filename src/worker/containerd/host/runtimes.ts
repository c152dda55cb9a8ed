/** The OCI runtimes of this node by name, and how containerd starts each of them. */
import { basename } from 'node:path';
import { ClusterError, messageOf } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/log.ts';
import { findProgram } from '../../system/programs.ts';
import type { Container } from '../gen/containerd/containers.ts';
import { Options } from '../gen/containerd/runc.ts';
import { isAtLeast } from '../spec/seccomp.ts';

export interface OciRuntime {
  /** containerd's name of the shim, e.g. `io.containerd.runsc.v1`. */
  readonly shim: string;
  /** For runc's shim: a program with runc's command line. Absent: runc. */
  readonly binary?: string;
  /** The runtime is a crun that is not known to be 1.21 or later. */
  readonly isOldCrun?: boolean;
}

const runc: OciRuntime = { shim: 'io.containerd.runc.v2' };

export class OciRuntimes {
  readonly #byName = new Map([['runc', runc]]);
  #default = 'runc';

  /**
   * `settings` maps names to programs or shims, as `daemon --runtime` gives them. Errors:
   * `failed_precondition` for one that is not installed.
   */
  constructor(settings: Readonly<Record<string, string>> = {}) {
    for (const [name, target] of Object.entries(settings)) this.#byName.set(name, installed(name, target));
  }

  /**
   * Offers crun if it is installed and passes `trial`, which gives its version. crun becomes the
   * default only from 1.21: `docs/reference/runtimes.md` has the reasons. Returns the default's
   * name. Existing containers keep their runtime, which containerd has recorded.
   */
  async preferCrun(trial: (binary: string) => Promise<string>, log: Log): Promise<string> {
    const binary = this.#byName.has('crun') ? this.get('crun').binary : findProgram('crun');
    if (binary === undefined) return this.#default;
    try {
      const isOldCrun = !isAtLeast(await trial(binary), 1, 21);
      this.#byName.set('crun', { ...runc, binary, isOldCrun });
      if (!isOldCrun) this.#default = 'crun';
    } catch (error) {
      log.info('crun does not work on this host: runc starts the containers', { reason: messageOf(error) });
    }
    return this.#default;
  }

  names(): readonly string[] {
    return [...this.#byName.keys()];
  }

  /**
   * Returns the name of the default runtime for a container. With `no-new-privileges` that is runc,
   * because crun then stacks the container's AppArmor profile on its own, and Ubuntu's profile for
   * crun denies the network.
   */
  chooseDefault(hasNoNewPrivileges: boolean): string {
    return hasNoNewPrivileges ? 'runc' : this.#default;
  }

  /**
   * Returns the runtime of this name. An empty name means the node's default.
   * Errors: `failed_precondition`.
   */
  get(name: string, hasNoNewPrivileges = false): OciRuntime {
    const runtime = this.#byName.get(name || this.chooseDefault(hasNoNewPrivileges));
    if (runtime !== undefined) return runtime;
    const text = `unknown or invalid runtime name: ${name} (this node has ${this.names().join(', ')})`;
    throw new ClusterError('failed_precondition', text);
  }
}

/**
 * Resolves a runtime's program or shim, and throws if it is not installed. containerd would notice
 * a missing program only when a task starts, after the task was scheduled here.
 */
function installed(name: string, target: string): OciRuntime {
  const [, shim, version] = /^[\w.-]+\.([\w-]+)\.(v\d+)$/.exec(target) ?? [];
  const program = shim === undefined ? target : `containerd-shim-${shim}-${version}`;
  const binary = findProgram(program);
  if (binary !== undefined)
    return shim === undefined ? { ...runc, binary, isOldCrun: basename(binary) === 'crun' } : { shim: target };
  const text = `Cannot use runtime "${name}": ${program} is not installed. Install it, or remove this --runtime`;
  throw new ClusterError('failed_precondition', text);
}

export function isRunc(runtime: OciRuntime): boolean {
  return runtime === runc;
}

/**
 * Whether the runtime's shim is known to take a `binary://` address for the output. gVisor's does
 * not.
 */
export function startsLoggers({ shim }: OciRuntime): boolean {
  return shim === runc.shim;
}

/**
 * Returns the name of the program that has made a container, or of its shim if that is not runc's.
 */
export function readRuntimeName({ runtime }: Container): string {
  const { name = '', options } = runtime ?? {};
  return name === runc.shim ? basename((options && Options.decode(options.value).binaryName) || 'runc') : name;
}

/** Returns the field `runtime` of containerd's record of a container. */
export function runtimeField({ shim, binary }: OciRuntime) {
  if (binary === undefined) return { name: shim };
  const value = Buffer.from(Options.encode({ binaryName: binary, root: '', systemdCgroup: false }).finish());
  return { name: shim, options: { typeUrl: 'containerd.runc.v1.Options', value } };
}
