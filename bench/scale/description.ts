import { readableKinds } from '../../src/model/kinds.ts';
import type { NodeDescription } from '../../src/model/objects.ts';

export function descriptionOf(nodeId: string): NodeDescription {
  return {
    hostname: nodeId,
    platform: { architecture: 'x86_64', os: 'linux' },
    resources: { NanoCPUs: 64e9, MemoryBytes: 256 * 2 ** 30 },
    reads: readableKinds(),
    engine: { version: '1', labels: {}, plugins: [{ type: 'Volume', name: 'local' }] },
  };
}
