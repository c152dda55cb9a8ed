/** The service definition. The transport encodes frames, so gRPC carries plain bytes. */
import type { MethodDefinition, ServiceDefinition } from '@grpc/grpc-js';
import { Metadata } from '@grpc/grpc-js';
import type { NodeId } from '../../core/types.ts';

/** Changes when older versions would misread messages. Peers with another version are refused. */
export const protocolVersion = 1;

function method(name: string): MethodDefinition<Buffer, Buffer> {
  const same = (bytes: Buffer): Buffer => bytes;
  return {
    path: `/raft.v1.Raft/${name}`,
    requestStream: true,
    responseStream: true,
    requestSerialize: same,
    requestDeserialize: same,
    responseSerialize: same,
    responseDeserialize: same,
  };
}

export const raftDefinition = {
  messages: method('Messages'),
  snapshot: method('Snapshot'),
} satisfies ServiceDefinition;

export interface Route {
  readonly cluster: string;
  readonly from: NodeId;
  readonly to: NodeId;
}

export function headersFor({ cluster, from, to }: Route): Readonly<Record<string, string>> {
  return {
    'raft-version': String(protocolVersion),
    'raft-cluster': cluster,
    'raft-from': String(from),
    'raft-to': String(to),
  };
}

export function metadataOf(headers: Readonly<Record<string, string>>): Metadata {
  const metadata = new Metadata();
  for (const [name, value] of Object.entries(headers)) metadata.set(name, value);
  return metadata;
}

/** Returns the sender's id, or why the stream with these headers is refused. */
export function checkRoute(
  field: (name: string) => string,
  here: { readonly cluster: string; readonly id: NodeId },
): NodeId | string {
  if (field('raft-version') !== String(protocolVersion)) {
    return `protocol version "${field('raft-version')}" is not ${String(protocolVersion)}`;
  }
  if (field('raft-cluster') !== here.cluster) return 'the call is meant for another cluster';
  if (field('raft-to') !== String(here.id)) return `the call is meant for node "${field('raft-to')}"`;
  const from = Number(field('raft-from'));
  if (!Number.isSafeInteger(from) || from < 1 || from === here.id)
    return `sender "${field('raft-from')}" is not a peer`;
  return from;
}
