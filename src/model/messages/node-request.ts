/** What managers ask of a node, besides its tasks. */

import type { VolumeFacts } from '../volumes/volume.ts';
import type { ImageInventory } from './image.ts';

export type VolumeQuestion =
  /** With `name`, the node may leave the others out. */
  | { readonly kind: 'listVolumes'; readonly withSizes: boolean; readonly name?: string }
  /** `moveId`: that of the copy's mark. `keepsOld`: only what that move has brought. */
  | { readonly kind: 'removeVolume'; readonly name: string; readonly moveId?: string; readonly keepsOld?: true }
  /** Changes nothing. An older node replies with an `error`. */
  | { readonly kind: 'checkImport'; readonly name: string };

export type ImageQuestion =
  | { readonly kind: 'listImages' }
  | { readonly kind: 'removeImages'; readonly names: readonly string[] };

export type NodeRequest = VolumeQuestion | ImageQuestion;

/** What an import that replaces a volume would meet, once the volume's tasks have stopped. */
export interface ImportTarget {
  /** Why the node would refuse any archive. */
  readonly refusal?: string;
  /** Absent: the node cannot tell now. */
  readonly room?: DiskRoom;
}

export interface DiskRoom {
  /** A folder on the disk. */
  readonly path: string;
  readonly freeBytes: number;
  /** This much of it has to stay free. */
  readonly reserveBytes: number;
  /** Files may need less room than their size. */
  readonly compresses?: boolean;
}

export interface NodeReply {
  readonly target?: ImportTarget;
  readonly volumes?: readonly VolumeFacts[];
  /** False: it had no such volume. */
  readonly removed?: boolean;
  /** The images that it has, or has removed. */
  readonly inventory?: ImageInventory;
  /** Why it was not done. */
  readonly error?: string;
  readonly errorCode?: string;
}

/** How long the leader waits for a reply. A node needs this time to measure its volumes. */
export const replyLimitMs = 20_000;
