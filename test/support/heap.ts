/** Counts what a heap holds. Unlike its size, the counts show a leak of a few bytes an event. */

/** The number of objects of each kind. */
export type Census = ReadonlyMap<string, number>;

interface HeapSnapshot {
  readonly snapshot: {
    readonly meta: { readonly node_fields: string[]; readonly node_types: [string[]]; readonly edge_fields: string[] };
  };
  readonly nodes: readonly number[];
  readonly edges: readonly number[];
  readonly strings: readonly string[];
}

export interface Growth {
  readonly kind: string;
  readonly count: number;
  readonly growth: number;
}

/**
 * Counts the objects in a snapshot of V8. Texts that differ only in ids are of one kind. It leaves
 * out what only the compiler holds, which grows while code gets warm.
 */
export function countKinds(json: string): Census {
  const { snapshot, nodes, edges, strings } = JSON.parse(json) as HeapSnapshot;
  const { node_fields: fields, node_types: types, edge_fields: edgeFields } = snapshot.meta;
  const read = (node: number, field: string) => nodes[node + fields.indexOf(field)] ?? 0;
  // The edges of all nodes are in one list, in the order of the nodes.
  const firstEdges = [0];
  for (let node = 0; node < nodes.length; node += fields.length)
    firstEdges.push((firstEdges.at(-1) ?? 0) + read(node, 'edge_count') * edgeFields.length);
  const counts = new Map<string, number>();
  const reached = new Set([0]);
  for (const node of reached) {
    const [type, name] = [types[0][read(node, 'type')], strings[read(node, 'name')] ?? ''];
    if (type === 'code' || name === 'system / AllocationSite') continue;
    const [first = 0, end = 0] = firstEdges.slice(node / fields.length, node / fields.length + 2);
    for (let edge = first; edge < end; edge += edgeFields.length)
      reached.add(edges[edge + edgeFields.indexOf('to_node')] ?? 0);
    // These are parts of other objects, and V8 makes some of them late.
    if (type === 'hidden' || type === 'object shape' || type === 'array') continue;
    const kind = `${type} ${name.slice(0, 60).replaceAll(/\w*\d\w*/g, '#')}`;
    counts.set(kind, (counts.get(kind) ?? 0) + 1);
  }
  return counts;
}

/** Lists the kinds, those that have grown most first. */
export function listGrowths(before: Census, after: Census): readonly Growth[] {
  const growths = Array.from(after, ([kind, count]) => ({ kind, count, growth: count - (before.get(kind) ?? 0) }));
  return growths.sort((one, other) => other.growth - one.growth);
}
