/** The gRPC transport and the service that a host adds to its own server. */
import type { ServiceDefinition, UntypedServiceImplementation } from '@grpc/grpc-js';
import type { RaftCall } from './incoming.ts';
import { raftDefinition } from './service.ts';
import type { GrpcTransport } from './transport.ts';

export type { RaftCall } from './incoming.ts';
export { protocolVersion } from './service.ts';
export type { Dial } from './socket.ts';
export { GrpcTransport, type GrpcTransportOptions } from './transport.ts';

/** The service of `raft.v1.Raft`, for a gRPC server of the host. */
export interface RaftService {
  readonly definition: ServiceDefinition;
  readonly implementation: UntypedServiceImplementation;
}

/** Returns the service for `server.addService(service.definition, service.implementation)`. */
export function raftService(transport: GrpcTransport): RaftService {
  return {
    definition: raftDefinition,
    implementation: {
      messages: (call: RaftCall) => void transport.incoming.acceptMessages(call),
      snapshot: (call: RaftCall) => void transport.incoming.acceptSnapshot(call),
    },
  };
}
