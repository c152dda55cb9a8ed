/** What the controllers of one executor share. */

import type { Clock } from '../../lib/clock.ts';
import type { Log } from '../../lib/log.ts';
import type { Random } from '../../lib/random.ts';
import type { AssignedTask } from '../../model/assignment.ts';
import type { LogLimits } from '../../model/log-options.ts';
import type { NetworkDriver } from '../network/network-driver.ts';
import type { TaskFiles } from '../storage/task-files.ts';
import type { Volumes } from '../storage/volumes.ts';
import type { Containerd } from './client.ts';
import type { DeviceOptions } from './devices.ts';
import type { ImageStore } from './image-store.ts';
import type { TaskLog } from './logs/task-log.ts';
import type { Runtime } from './runtime.ts';
import type { OciRuntimes } from './runtimes.ts';
import type { HostFacts } from './spec.ts';
import type { TaskStates } from './task-state.ts';

export interface Accounts {
  readonly passwd: string;
  readonly group: string;
}

export interface ExecutorContext {
  readonly containerd: Containerd;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly runtime: Runtime;
  readonly ociRuntimes: OciRuntimes;
  readonly images: ImageStore;
  readonly network: NetworkDriver;
  readonly states: TaskStates;
  readonly volumes: Volumes;
  readonly taskFiles: TaskFiles;
  /** User files of images that were looked at lately, by snapshot. */
  readonly accounts: { of(key: string, read: () => Promise<Accounts>): Promise<Accounts> };
  readonly host: HostFacts;
  readonly platform: { readonly architecture: string; readonly os: string };
  readonly cgroupParent: string;
  readonly devices: DeviceOptions;
  readonly scratchDirectory: string;
  /** What `--init` puts before a container's own program. Undefined: this host has none. */
  initProgram(): string | undefined;
  /** Whether the kernel and the runtime know recursively read-only mounts. */
  canProtectSubmounts(): Promise<boolean>;
  /** Undefined: containers run without AppArmor. */
  appArmorProfile(): Promise<string | undefined>;
  /** Aborts when the agent stops. */
  readonly stopped: AbortSignal;
  snapshotter(): Promise<string>;
  /** One object per task; limits count when it is made. */
  logOf(taskId: string, limits?: LogLimits): TaskLog;
  /** Sends the task's log to its server, if it has one. */
  forwardLog(task: AssignedTask): void;
  /** Everything of a task, whatever state it is in. */
  removeTask(taskId: string): Promise<void>;
}
