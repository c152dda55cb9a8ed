/** What the leader's check of a plan gives a deploy to say. Pure. */

import { listed } from '../../lib/listed.ts';
import { printable } from '../../lib/text.ts';
import { socketWarnings } from '../../model/api-socket.ts';
import { replicasOf } from '../../model/defaults.ts';
import type { Forecast } from '../../model/messages/explain.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { StackPlan } from '../../stack/index.ts';
import type { Changes, Notice } from '../../stack/notices.ts';
import type { Deploy } from './plan.ts';

export function changesOf({ services }: StackPlan, { operations }: Deploy): Changes {
  const written = operations
    .filter((one) => one.kind === 'service')
    .filter(({ action }) => action === 'new' || action === 'changed');
  const names = new Set(written.map(({ name }) => name));
  const existing = written.flatMap((one) => one.existing ?? []);
  return {
    services: new Set(services.filter(({ spec }) => names.has(spec.Name)).map(({ key }) => key)),
    isUpdate: existing.length > 0,
    isTakeover: existing.some(({ TsCluster }) => TsCluster?.Deployed === undefined),
  };
}

export function leaderNotices({ services }: StackPlan, { checked }: Deploy): readonly Notice[] {
  return services.flatMap(({ key, spec }) => {
    const results = (checked.services ?? []).filter(({ name }) => name === spec.Name);
    // The file's own warning has the line, and the plan shows a service's own volume.
    const told = socketWarnings(spec.TaskTemplate.ContainerSpec.Mounts);
    const warnings = results.flatMap(({ warnings, kinds = [] }) =>
      warnings.flatMap((text, at) => {
        if (told.includes(text) || kinds[at] === 'tied') return [];
        // Without a kind, only equal warnings share a line.
        const kind = kinds[at] || text;
        return { kind, text: printable(kind === text ? `${spec.Name}: ${text}` : text) };
      }),
    );
    const unplaced = results.slice(-1).flatMap(({ forecast }) => unplacedNotices(spec, forecast));
    return [...warnings, ...unplaced].map((one) => ({ ...one, services: [key], subject: spec.Name }));
  });
}

function unplacedNotices(spec: ServiceSpec, { Created, More }: Forecast): readonly Notice[] {
  const unplaced = Created.filter(({ NodeID }) => NodeID === '');
  const [first] = unplaced;
  if (first === undefined) return [];
  const fitting = spec.Mode.Replicated === undefined || More > 0 ? 0 : replicasOf(spec) - unplaced.length;
  const node = first.Nodes?.find(({ Remedy }) => Remedy !== '');
  const remedies = [
    ...(fitting > 0 ? [`To go on without waiting, write deploy: { replicas: ${fitting} }`] : []),
    ...(node === undefined ? [] : [`For ${node.Hostname}: ${node.Remedy}`]),
  ];
  const waits = `${listed(unplaced.map(({ Name }) => Name))} will wait for a node: ${first.Err}`;
  return [{ kind: 'no-node', text: printable([waits, ...remedies].join('. ')) }];
}
