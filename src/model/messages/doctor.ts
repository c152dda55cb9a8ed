/**
 * What `tscluster doctor` asks of nodes, and what it answers. Nodes only measure. The manager makes
 * problems of that (`problems/measured.ts`).
 */
import type { Check, Problem } from '../problem.ts';

/** Each node sends packets to each other one of its group. A larger cluster has several groups. */
export const groupNodesMax = 16;
/** Published ports that one node tries. */
export const probedPortsMax = 16;

/** What a node knows before any packet is sent. */
export interface NodeFacts {
  /** The fastest of a few synced writes to its data directory. Absent: not measured. */
  readonly syncMs?: number;
  /** Why nothing can be written there. */
  readonly diskError?: string;
  /** Absent: it has no real network, or `networkError` says why it sends no packets. */
  readonly network?: NetworkFacts;
  readonly networkError?: string;
}

export interface NetworkFacts {
  /** Where other nodes send its packets. */
  readonly underlay: string;
  /** The host's link with that address. Absent: there is none, as behind NAT. */
  readonly device?: string;
  readonly dataPathPort: number;
  /** Its packets take the tunnel. */
  readonly hasTunnel?: true;
  /** Of its overlay networks. */
  readonly mtu: number;
  /** It has a task on an encrypted network, and so the keys. */
  readonly isEncrypted: boolean;
  /** The nodes of the group whose records it has applied. */
  readonly peerIds: readonly string[];
  /** The commands that let each kind of traffic through its firewall. */
  readonly admit: Readonly<Record<Traffic, readonly string[]>>;
}

export type Traffic = 'names' | 'forwarding' | 'overlay' | 'encrypted';

/**
 * `overlay`, `encrypted`: as between two containers of a network. `ingress`: as from a client of a
 * published port, through both hosts' firewalls and routes. To the node itself it tries only the
 * host's forwarding.
 */
export type Path = 'overlay' | 'encrypted' | 'ingress';

export interface Echo {
  readonly path: Path;
  readonly nodeId: string;
  /** The largest packet that came back. 0: none. */
  readonly bytes: number;
}

export interface ProbeResult {
  /** `unknown`: the resolver answers, but does not know the name of a container that asks. */
  readonly names: 'answered' | 'unknown' | 'silent';
  readonly echoes: readonly Echo[];
  /** Whose packets arrived here. It tells a lost packet from a lost answer. */
  readonly heard: readonly Omit<Echo, 'bytes'>[];
  /** A refusal is an answer: the network works, and the application does not listen. */
  readonly ports: readonly { readonly port: number; readonly isAnswered: boolean }[];
}

export interface Finding {
  readonly check: Check;
  /** The hostname. Absent: it concerns the cluster. */
  readonly node?: string;
  readonly problem: string;
  /** In order. `on` is a hostname. */
  readonly remedy: readonly { readonly on: string; readonly run: string }[];
}

/** The answer of `GET /tscluster/doctor`. */
export interface DoctorReport {
  /** The problems other than advice. */
  readonly findings: readonly Finding[];
  /** Absent: the manager is of an earlier release. */
  readonly problems?: readonly Problem[];
  /** In words. */
  readonly checked: readonly string[];
  /** In words, each with its reason. */
  readonly unchecked: readonly string[];
}
