/**
 * Which caller may use which method at the managers' port, and how much of a manager it may use.
 * Nothing else decides it: the server reads this table when a connection opens and when a call
 * begins, before it reads any of it.
 */
import { nodeStreamsMax } from '../model/node-stream.ts';
import type { NodeRole } from '../model/spec.ts';
import { type ManagerMethod, messageBytesMax } from './services.ts';

/** What the store says of the holder of a certificate now. */
export type Standing = NodeRole | 'former manager' | 'removed node';
export type CallerKind = Standing | 'unidentified';

export interface Rights {
  /** `raft`: all calls between the members of the Raft group. */
  readonly methods: readonly (ManagerMethod | 'raft')[];
  readonly messageBytesMax: number;
  /** Calls at the same time on one connection; further ones wait on the caller's side. */
  readonly callsMax: number;
  /** Connections at the same time: of one node, or of all unidentified callers together. */
  readonly connectionsMax: number;
  /**
   * For a call that has one answer, from its first byte on. An unidentified caller's whole
   * connection ends then.
   */
  readonly limitMs: number;
}

const anyone = ['rootCa', 'issueCertificate'] as const;

/**
 * Its largest message reports on a thousand tasks. It needs one connection for each thing that it
 * does at a time.
 */
const worker: Rights = {
  methods: [...anyone, 'session', 'withdraw', 'stream'],
  messageBytesMax: 2 << 20,
  callsMax: nodeStreamsMax, // on the connection that its streams share
  connectionsMax: 4,
  limitMs: 30_000,
};

export const rights: Readonly<Record<CallerKind, Rights>> = {
  /**
   * Has no valid certificate of this cluster: what it sends is a request for one and a token. A
   * thousand nodes may join at once.
   */
  unidentified: { methods: anyone, messageBytesMax: 32 << 10, callsMax: 1, connectionsMax: 1_000, limitMs: 10_000 },
  /**
   * Gets only that answer, also when it removed itself. It may have led the cluster before a
   * recovery.
   */
  'removed node': { ...worker, methods: ['session', 'withdraw', 'compareGroups'] },
  worker,
  /**
   * Was demoted since it got its certificate. It may ask whether it is still a member of the group,
   * and get a new certificate.
   */
  'former manager': { ...worker, methods: [...worker.methods, 'joinRaft', 'compareGroups'] },
  manager: {
    methods: [...worker.methods, 'call', 'joinRaft', 'leaveRaft', 'compareGroups', 'logs', 'raft'],
    messageBytesMax,
    callsMax: 1_000,
    connectionsMax: 250,
    limitMs: 60_000,
  },
};
