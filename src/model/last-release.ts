/**
 * What this release sends only because 0.8.0 asks for it, and never reads itself. Delete this file
 * when `oldestPeer` rises: the compiler then names each use. The check of `admitsOwnPorts`
 * (`node.ts`) can then go too.
 */

import { commonKinds } from './kinds.ts';

export const forLastRelease = {
  /**
   * Without these, its leader asks a node for logs in the session, and gives it no exclusive task.
   */
  description: { leases: true, streams: true },
  /** Without these, its leader admits no node to an encrypted cluster. */
  issueRequest: { reads: commonKinds },
  /**
   * For `kinds` of the cluster. Its leader adds a missing kind at the next write that has it, and
   * refuses that write while a new manager has not described itself. So a join or a restore fails.
   */
  notedKinds: commonKinds,
  /** Without this, its agents take a mere handshake with a peer for traffic. */
  tunnelPeer: { answersKnock: true },
  /** Its client asks this route before it sends a schedule, an uploaded mount and the like. */
  kindsRoute: { path: '/tscluster/kinds', answer: commonKinds },
} as const;
