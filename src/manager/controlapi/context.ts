import type { Clock } from '../../lib/clock.ts';
import { outOfSequence } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import type { Random } from '../../lib/random.ts';
import type { Receiver } from '../../model/cluster/notify.ts';
import type { ManagerMessage } from '../../model/messages/assignment.ts';
import type { BackupJob, BackupWork } from '../../model/messages/backups.ts';
import type {
  ControlMethod,
  ControlRequest,
  ControlResponse,
  GivenRoot,
  RaftMemberInfo,
} from '../../model/messages/control.ts';
import type { NodeReply, NodeRequest } from '../../model/messages/node-request.ts';
import type { PortFinding, PortQuestion } from '../../model/messages/ports.ts';
import type { Access, Cluster, Meta, RootCa } from '../../model/objects.ts';
import type { Store } from '../store/port.ts';

export interface ControlApiOptions {
  readonly store: Store;
  readonly random: Random;
  readonly log: Log;
  /** Cuts long work into turns. Absent in tests that need none. */
  readonly clock?: Clock;
  /** Makes a new join token for one role, with the hash of the given root certificate. */
  readonly makeJoinToken: (caPem: string) => string;
  readonly makeUnlockKey: () => string;
  /** Signs a certificate for the API. Returns it with the fields for the store. */
  readonly signAccess: (cluster: Cluster, request: AccessRequest) => SignedAccess;
  /**
   * Starts a rotation to `given`, or to a new root. Errors: `invalid`, with what is wrong about
   * `given`.
   */
  readonly changeRoot: (root: RootCa, given: GivenRoot | undefined, now: number) => RootCa;
  /**
   * Lists the Raft group as the leader sees it, so that a demotion can check that a quorum remains.
   * Absent in tests with one manager.
   */
  readonly members?: () => readonly RaftMemberInfo[];
  /** Returns the reason for the autoscaler's last decision on the service. */
  readonly scalingOf?: (serviceId: string) => string;
  /** Absent: this manager reaches nothing outside the cluster. */
  readonly notifier?: { test(): Promise<readonly Receiver[]> } | undefined;
  /** Absent: this manager runs no restic. */
  readonly backups?: { begin(work: BackupWork): BackupJob; job(id: string, from: number): BackupJob } | undefined;
  /** See `Dispatcher.deliver`. Absent in tests without agents. */
  readonly deliver?: (nodeId: string, message: ManagerMessage) => Promise<boolean>;
  /**
   * Asks a node about its volumes or images. Undefined: the node is not connected, or does not
   * answer.
   */
  readonly ask?: (nodeId: string, request: NodeRequest) => Promise<NodeReply | undefined>;
  /** Asks a node whether its task accepts connections. Undefined: it cannot tell. */
  readonly examinePort?: (nodeId: string, question: PortQuestion) => Promise<PortFinding | 'silent' | undefined>;
}

export interface AccessRequest {
  readonly id: string;
  readonly csrPem: string;
}

export interface SignedAccess extends Pick<Access, 'fingerprint' | 'caPem' | 'expiresAt'> {
  readonly certPem: string;
}

/** Carries out one method on the leader. */
export type Handler<M extends ControlMethod> = (
  options: ControlApiOptions,
  request: ControlRequest<M>,
) => Promise<ControlResponse<M>>;

/**
 * Refuses a write if the spec has changed since the version that the client has read. Only the spec
 * counts: update progress and heartbeats also write the object, and must not make a user's command
 * fail.
 */
export function checkVersion({ meta }: { readonly meta: Meta }, version: number): void {
  const since = meta.specIndex ?? meta.version;
  if (version < since || version > meta.version) throw outOfSequence();
}
