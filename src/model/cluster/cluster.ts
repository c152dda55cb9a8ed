/** The cluster as one object: its settings, certificates and address plan. */

import type { BackupStatus } from '../backups/backup.ts';
import type { DataPath } from '../networks/data-path.ts';
import type { NodeNetwork } from '../node.ts';
import type { FailingRoute } from '../routes/errors.ts';
import type { MemoryKill } from '../services/memory-kill.ts';
import type { ClusterSpec } from '../spec.ts';
import type { StoreObject } from '../store-object.ts';
import type { BindHome } from '../volumes/bind.ts';
import type { LostClaim } from '../volumes/claim.ts';
import type { InterruptedStart } from '../volumes/first-start.ts';
import type { RemovedServices } from '../volumes/removed.ts';
import type { VolumeLock } from '../volumes/volume-lock.ts';
import { type Rebalancing } from './rebalancing.ts';

/** The one object of the `clusters` table. */
export interface Cluster extends StoreObject, RemovedServices {
  readonly spec: ClusterSpec;
  readonly rootCa: RootCa;
  /** With autolock: the key that encrypts the managers' keys on their disks (`pki/autolock.ts`). */
  readonly unlockKey?: string;
  /** When that key was created, ms since the epoch. */
  readonly unlockKeyAt?: number;
  /**
   * Removed nodes by id, with the time until which their certificates are refused (ms since the
   * epoch).
   */
  readonly removedNodes: Readonly<Record<string, number>>;
  /** Removed managers, kept separately so that removed workers never displace them. */
  readonly removedManagers?: Readonly<Record<string, number>>;
  /**
   * The longest certificate lifetime that was ever set, in ns. Absent: the lifetime was never
   * lowered.
   */
  readonly longestCertExpiry?: number;
  /** The next Raft member id. No id is used twice. */
  readonly nextRaftId: number;
  /**
   * When the cluster was last recovered or restored, ms since the epoch. Absent: never. Each
   * recovery starts a new Raft group, which supersedes the earlier ones.
   */
  readonly recoveredAt?: number;
  /** When the backup of the last restore in place was made, ms since the epoch. */
  readonly restoredFrom?: number;
  /**
   * The addresses (`host:port`) of the managers of superseded groups, oldest first. They outlive
   * `node rm`, because a removed manager that starts again must still learn of the recovery.
   */
  readonly earlierManagers?: readonly string[];
  /**
   * Set in a rehearsal: the id of the cluster from whose backups the rehearsal was made. A
   * rehearsal only reads those backups.
   */
  readonly rehearsalOf?: string;
  /** Chosen at `init`; absent: the defaults (`defaultClusterNetwork`). */
  readonly network?: ClusterNetwork;
  /**
   * Quarantined subnets of removed nodes, by node id, with the end of the quarantine (ms since the
   * epoch).
   */
  readonly restingPlaces?: Readonly<Record<string, NodeNetwork & { readonly until: number }>>;
  /** Absent: the data path has always been plain. */
  readonly dataPath?: DataPath;
  /** Absent: there was no encrypted network yet. */
  readonly networkKeys?: NetworkKeys;
  /**
   * The kinds that were written and that every manager must read (`model/kinds.ts`). The list only
   * grows.
   */
  readonly kinds?: readonly string[];
  /** How many migrations the store has had (`manager/legacy/migrate.ts`). Absent: none. */
  readonly convertedUpTo?: number;
  /** The cluster was created by a release in which rebalancing is on by default. */
  readonly rebalances?: true;
  readonly rebalancing?: Rebalancing;
  readonly notified?: NotifyStatus;
  readonly backups?: BackupStatus;
  /** The last generation that a claim got. */
  readonly generation?: number;
  /** The claims of removed nodes, oldest first. Each stays until its slots have other claims. */
  readonly lostClaims?: readonly LostClaim[];
  /** Where the services with one replica have the files of their binds, last changed last. */
  readonly bindHomes?: readonly BindHome[];
  /** The interrupted first starts whose files have not been replaced, oldest first. */
  readonly interruptedStarts?: readonly InterruptedStart[];
  readonly volumeHolds?: readonly VolumeLock[];
  /**
   * This field and the next are not in the services, because a write there would look like a change
   * to a deploy that is under way.
   */
  readonly failingRoutes?: readonly FailingRoute[];
  readonly memoryKills?: readonly MemoryKill[];
}

/** The keys of encrypted networks. `manager/ca/network-keys.ts` replaces them. */
export interface NetworkKeys {
  /** Nodes encrypt with the first key and accept all keys. */
  readonly keys: readonly NetworkKey[];
  /** Ms since the epoch. */
  readonly changedAt: number;
}

export interface NetworkKey {
  /** Rises with each new key. */
  readonly number: number;
  /** 32 bytes in hex. */
  readonly secret: string;
}

export interface RootCa {
  readonly certPem: string;
  /** The signing key. The encryption of the Raft log and snapshots protects it. */
  readonly keyPem: string;
  /** Join tokens contain the SHA-256 of `certPem`. */
  readonly joinTokens: { readonly worker: string; readonly manager: string };
  /**
   * During a root rotation: the next root, which already signs. It replaces the old one when every
   * node has a certificate from it.
   */
  readonly rotation?: RootRotation;
}

export interface RootRotation {
  readonly certPem: string;
  readonly keyPem: string;
  /**
   * The next root's certificate, signed by the current root. With it, nodes that trust only the
   * current root accept certificates from the next one.
   */
  readonly crossPem: string;
}

/**
 * The cluster's address plan. All blocks are IPv4 in CIDR form. They overlap neither each other nor
 * the hosts' own networks.
 */
export interface ClusterNetwork {
  /** Overlay networks get their subnets from these pools, in this order. */
  readonly addressPools: readonly string[];
  /** Prefix length of those subnets, e.g. 24. */
  readonly subnetSize: number;
  /** UDP port of VXLAN between nodes. */
  readonly dataPathPort: number;
  /** Each node gets a /24 from these pools for its containers' gateway addresses. */
  readonly gatewayPools: readonly string[];
  /** Each node gets one address of this block on the ingress network. */
  readonly ingressPool: string;
}

/** What the notifier has sent. It is stored so that a new leader repeats no message. */
export interface NotifyStatus {
  readonly notices: Notices;
  readonly missed?: Missed;
  /**
   * Why the last request to a receiver failed, without any part of its URL. Empty: the request did
   * not fail.
   */
  readonly failures: { readonly notify?: string; readonly notifyPing?: string };
}

/** The last message about each problem, by the problem's code and subject. */
export type Notices = Readonly<Record<string, Notice>>;

/** The titles of the problems whose message was not delivered, by code and subject. */
export type Missed = Readonly<Record<string, string>>;

/** The last message about one kind of problem of one subject. */
export interface Notice {
  /** Names the problem in the message about its end, such as `node n2 (node-down)`. */
  readonly title: string;
  /** Ms since the epoch. */
  readonly at: number;
  readonly isOver: boolean;
  /** The problem has come back soon after its end, or has got worse again. */
  readonly isFlapping: boolean;
  /**
   * This field and `parts` record how bad the receiver was told that the problem is. Without them,
   * a bad problem is reported again.
   */
  readonly isCritical?: boolean;
  readonly parts?: readonly string[];
  /** The problem has got better since the last message. */
  readonly hasEased?: boolean;
}
