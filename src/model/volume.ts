/** Volume messages between nodes and managers. Each node has its own data for a volume name. */
import type { Labels } from './spec.ts';

/**
 * A plain volume, recorded on its node so that the scheduler can return tasks to their data.
 * Volumes that mount a file system are not recorded.
 */
export interface KnownVolume {
  readonly name: string;
  /** The slot whose task used it last, `web.1`. */
  readonly usedBy: string;
  /** Ms since the epoch. */
  readonly usedAt: number;
}

/** Volume details that a node returns on request. */
export interface VolumeFacts extends KnownVolume {
  readonly createdAt: number;
  readonly labels: Labels;
  /** Its plugin. Absent: `local`. */
  readonly driver?: string;
  /** `driver_opts`, without passwords. */
  readonly options: Labels;
  /** Absent if it was not requested, would take too long, or the files are remote. */
  readonly sizeBytes?: number;
  /** For an anonymous volume: the task that it belongs to. */
  readonly taskId?: string;
}

/** A volume without a name in the spec, or one that the image declares. It goes with its task. */
export interface AnonymousVolume {
  readonly name: string;
  /** Where the container has it. */
  readonly target: string;
}

/** Docker's label for anonymous volumes. */
export const anonymousLabel = 'com.docker.volume.anonymous';

/** A folder of its node. */
export function isPlainVolume({ driver, options }: VolumeFacts): boolean {
  return driver === undefined && Object.keys(options).length === 0;
}

export interface VolumeOnNode extends VolumeFacts {
  readonly nodeId: string;
  readonly hostname: string;
  /** Names of the tasks that use it, e.g. `web.1`. */
  readonly tasks: readonly string[];
}

export interface VolumeList {
  readonly volumes: readonly VolumeOnNode[];
  /** Hostnames of nodes that did not answer. Their volume information may be stale. */
  readonly silent: readonly string[];
}

/** Maximum volumes per report. The most recently used are kept. */
export const knownVolumesMax = 1_000;
/** Volumes in one reply. */
export const volumeFactsMax = 2_000;
/** Anonymous volumes in the status of one task. */
export const anonymousVolumesMax = 32;
