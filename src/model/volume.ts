/** Volumes as nodes and managers speak of them. Each node has its own files under a name. */
import type { Labels } from './spec.ts';

/**
 * A plain volume of a node, in the node's object: the scheduler sends tasks back to their data. It
 * does not need volumes that are a file system of their own.
 */
export interface KnownVolume {
  readonly name: string;
  /** The slot whose task used it last, `web.1`. */
  readonly usedBy: string;
  /** Ms since the epoch. */
  readonly usedAt: number;
}

/** What a node says of a volume when it is asked. */
export interface VolumeFacts extends KnownVolume {
  readonly createdAt: number;
  readonly labels: Labels;
  /** Its plugin. Absent: `local`. */
  readonly driver?: string;
  /** `driver_opts`, without passwords. */
  readonly options: Labels;
  /** Absent if it was not requested, would take too long, or the files are remote. */
  readonly sizeBytes?: number;
}

/** A folder of its node. */
export function isPlainVolume({ driver, options }: VolumeFacts): boolean {
  return driver === undefined && Object.keys(options).length === 0;
}

export interface VolumeOnNode extends VolumeFacts {
  readonly nodeId: string;
  readonly hostname: string;
  /** Names of the tasks that have it now, `web.1`. */
  readonly tasks: readonly string[];
}

export interface VolumeList {
  readonly volumes: readonly VolumeOnNode[];
  /** Hostnames of nodes that did not answer: what is known of their volumes may be old. */
  readonly silent: readonly string[];
}

/** Volumes in one report; the ones that were used last. */
export const knownVolumesMax = 1_000;
/** Volumes in one reply. */
export const volumeFactsMax = 2_000;
