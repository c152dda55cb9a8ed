/** What the leader's check of a plan gives a deploy to say. Pure. */

import { listed } from '../../../lib/listed.ts';
import { printable } from '../../../lib/text.ts';
import { socketWarnings } from '../../../model/api-socket.ts';
import { replicasOf } from '../../../model/defaults.ts';
import type { Forecast, NodeFit } from '../../../model/messages/explain.ts';
import { isNoticeKind } from '../../../model/notice-kinds.ts';
import { stopsAll } from '../../../model/releases/interruption.ts';
import { readUpdateConfig } from '../../../model/releases/update-order.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import type { Changes, Notice } from '../../../stack/deploy/notices.ts';
import type { StackPlan } from '../../../stack/index.ts';
import type { Deploy } from './plan.ts';

export function changesOf({ services }: StackPlan, { operations }: Deploy, adoptsVolume: boolean): Changes {
  const written = operations
    .filter((one) => one.kind === 'service')
    .filter(({ action }) => action === 'new' || action === 'changed');
  const listKeys = (some: typeof written): ReadonlySet<string> => {
    const names = new Set(some.map(({ name }) => name));
    return new Set(services.filter(({ spec }) => names.has(spec.Name)).map(({ key }) => key));
  };
  const existing = written.flatMap((one) => one.existing ?? []);
  return {
    services: listKeys(written),
    created: listKeys(written.filter(({ action }) => action === 'new')),
    isTakeover: existing.some(({ TsCluster }) => TsCluster?.Deployed === undefined),
    adoptsVolume,
  };
}

export function leaderNotices({ services }: StackPlan, { checked }: Deploy): readonly Notice[] {
  return services.flatMap(({ key, spec }) => {
    const results = checked.services.filter(({ name }) => name === spec.Name);
    // Leave out two warnings. The plan itself shows that a service gets its own volume. The warning
    // about Docker's socket comes from the file, with its line, whichever of the two texts the
    // leader sends.
    const told = [false, true].flatMap((isGlobal) => socketWarnings(spec.TaskTemplate.ContainerSpec.Mounts, isGlobal));
    const warnings = results.flatMap(({ warnings, kinds }) =>
      warnings.flatMap((text, at): Notice | [] => {
        const kind = kinds[at] ?? '';
        if (told.includes(text) || kind === 'tied') return [];
        if (isNoticeKind(kind)) return { kind, text: printable(text) };
        const named = text.includes(spec.Name) ? text : `${spec.Name}: ${text}`;
        return { kind: 'leader', topic: text, text: printable(named) };
      }),
    );
    const unplaced = results.slice(-1).flatMap(({ forecast }) => unplacedNotices(spec, forecast));
    const gaps = results.slice(-1).flatMap(({ forecast }) => warnOfFullNodes(spec, forecast));
    return [...warnings, ...gaps, ...unplaced].map((one) => ({ ...one, services: [key], subject: spec.Name }));
  });
}

/** Warns if a site that would start first has to stop all its tasks for lack of room. */
function warnOfFullNodes(spec: ServiceSpec, forecast: Forecast): readonly Notice[] {
  if (!forecast.StopsForRoom || !stopsAll({ ...readUpdateConfig(spec), order: 'stop-first' }, forecast)) return [];
  const text = `${spec.Name}: its site is down from the stop of the old release until the new one runs, because no node has room for both`;
  return [{ kind: 'stops-first', text }];
}

/**
 * Picks the node whose remedy the warning shows. Prefers a node that the task may use, and then a
 * node that its constraints allow.
 */
function pickNodeToMend(nodes: readonly NodeFit[]): NodeFit | undefined {
  const refusing = nodes.filter(({ Remedy }) => Remedy !== '');
  const available = refusing.filter(({ Filter }) => Filter !== 'ready');
  return (
    refusing.find(({ IsRuledOut, Filter }) => IsRuledOut !== true && Filter !== 'constraint') ??
    available.find(({ Filter }) => Filter !== 'constraint') ??
    available[0]
  );
}

function unplacedNotices(spec: ServiceSpec, { Created, More, FitsStopFirst }: Forecast): readonly Notice[] {
  const unplaced = Created.filter(({ NodeID }) => NodeID === '');
  const [first] = unplaced;
  if (first === undefined) return [];
  const fitting = spec.Mode.Replicated === undefined || More > 0 ? 0 : replicasOf(spec) - unplaced.length;
  const node = pickNodeToMend(first.Nodes ?? []);
  const setting = FitsStopFirst ? 'update_config: { order: stop-first }' : fitting > 0 && `replicas: ${fitting}`;
  const purpose = FitsStopFirst ? 'To stop each old task first' : 'To go on without waiting';
  const remedies = [
    ...(setting === false ? [] : [[`${purpose}, write`, `deploy: { ${setting} }`]]),
    ...(node === undefined ? [] : [[`For ${node.Hostname}:`, node.Remedy]]),
  ];
  const waits = `${listed(unplaced.map(({ Name }) => Name))} will wait for a node: ${first.Err}`;
  const text = [waits, ...remedies.map((parts) => parts.join(' '))].join('. ');
  const lines = [waits, ...remedies.flatMap(([head, step]) => [`  ${head}`, `      ${step}`])];
  return [{ kind: 'no-node', text: printable(text), lines: lines.map(printable) }];
}
