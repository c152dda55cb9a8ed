/** What the controllers of one executor share. */

import type { Clock } from '../../lib/clock.ts';
import type { Log } from '../../lib/log.ts';
import type { Random } from '../../lib/random.ts';
import type { AssignedTask } from '../../model/messages/assignment.ts';
import type { HealthLog } from '../../model/messages/node-stream.ts';
import type { LogLimits } from '../../model/values/log-options.ts';
import type { TaskLog } from '../logs/task-log.ts';
import type { NetworkDriver } from '../network/network-driver.ts';
import type { TaskFiles } from '../storage/task-files.ts';
import type { Volumes } from '../storage/volumes.ts';
import type { ApiRelay } from './api-relay.ts';
import type { Containerd } from './client.ts';
import type { OciRuntimes } from './host/runtimes.ts';
import type { ImageStore } from './images/store.ts';
import type { Pauses } from './pauses.ts';
import type { Runtime } from './runtime.ts';
import type { AppArmor } from './spec/apparmor.ts';
import type { DeviceOptions } from './spec/devices.ts';
import type { DockerFiles } from './spec/docker-files.ts';
import type { HostFacts } from './spec/spec.ts';
import type { TaskStates } from './task-state.ts';

export interface ImageFiles {
  readonly passwd: string;
  readonly group: string;
  readonly dockerFiles: DockerFiles;
}

export interface ExecutorContext {
  readonly containerd: Containerd;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly runtime: Runtime;
  readonly pauses: Pauses;
  /** Resolves when this node may start a container. `explain` shows why it waits. */
  readonly admit: ((signal: AbortSignal, explain: (why: string) => void) => Promise<void>) | undefined;
  readonly ociRuntimes: OciRuntimes;
  readonly images: ImageStore;
  readonly network: NetworkDriver;
  /**
   * The results of health checks, by task id. Each container's health check keeps its entry up to
   * date.
   */
  readonly healthLogs: Map<string, HealthLog>;
  readonly states: TaskStates;
  readonly volumes: Volumes;
  readonly taskFiles: TaskFiles;
  readonly apiRelay: ApiRelay | undefined;
  /** Caches what a start reads of an image, by snapshot. */
  readonly imageFiles: { of(key: string, read: () => Promise<ImageFiles>): Promise<ImageFiles> };
  readonly host: HostFacts;
  readonly platform: { readonly architecture: string; readonly os: string };
  readonly cgroupParent: string;
  readonly devices: DeviceOptions;
  readonly scratchDirectory: string;
  /** Returns the path of the init binary for `--init`, or undefined if this host has none. */
  initProgram(): string | undefined;
  /** Whether the kernel and the runtime know recursively read-only mounts. */
  canProtectSubmounts(): Promise<boolean>;
  readonly appArmor: AppArmor;
  /** Aborts when the agent stops. */
  readonly stopped: AbortSignal;
  snapshotter(): Promise<string>;
  /** Returns one shared log per task. `limits` only applies on the first call. */
  logOf(taskId: string, limits?: LogLimits): TaskLog;
  /** Sends the task's log to its server, if it has one. */
  forwardLog(task: AssignedTask): void;
  /** Removes all resources of a task, in any state. */
  removeTask(taskId: string): Promise<void>;
}
