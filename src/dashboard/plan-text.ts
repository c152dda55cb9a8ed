/** Says in sentences what a change will do. Pure. */
import { listed } from '../lib/listed.ts';
import { count } from '../live/health.ts';
import { effectiveUpdateConfig, replicasOf } from '../model/defaults.ts';
import { sameSpec } from '../model/equal.ts';
import type { Forecast } from '../model/messages/explain.ts';
import type { ServiceSpec, UpdateConfig } from '../model/spec.ts';
import { formatDuration } from '../model/values/duration.ts';
import type { Plan } from './protocol.ts';

interface Update {
  readonly from: ServiceSpec;
  readonly to: ServiceSpec;
  readonly rollback: boolean;
}

export function describeUpdate(forecast: Forecast, { from, to, rollback }: Update): Plan {
  const { Created, More, Kept, Replaced, Removed } = forecast;
  const added = Created.length + More - Replaced;
  const config = rollback ? to.RollbackConfig : to.UpdateConfig;
  const { parallelism, order } = effectiveUpdateConfig(config);
  const stopsAll =
    Kept === 0 && Replaced > 0 && order === 'stop-first' && (parallelism === 0 || parallelism >= Replaced);
  const onlyScales = !rollback && replicasOf(from) !== replicasOf(to);
  const hosts = hostsOf(forecast);
  return {
    effects: sentences(
      ...differences(from, to),
      added > 0 && `Starts ${count(added, 'new task')}${Replaced === 0 && hosts !== '' ? ` on ${hosts}` : ''}.`,
      Removed > 0 && `Stops ${count(Removed, 'task')}.`,
      ...(Replaced > 0 && !onlyScales ? pace(Replaced, config) : []),
      Replaced > 0 && onlyScales && `An earlier update has yet to replace ${count(Replaced, 'task')}.`,
      Kept > 0 && `Leaves ${count(Kept, 'task')} untouched.`,
      added + Removed + Replaced + Kept === 0 && 'No task starts or stops.',
    ),
    warnings: sentences(
      unplaced(forecast),
      stopsAll && !onlyScales && `${to.Name} will be unavailable until a new task has started.`,
      Removed > 0 && Kept + Created.length === 0 && `${to.Name} will have no tasks.`,
    ),
  };
}

function differences(from: ServiceSpec, to: ServiceSpec): string[] {
  const [before, after] = [fieldsOf(from), fieldsOf(to)];
  const others = Object.keys({ ...before, ...after }).filter(
    (key) => !sameSpec({ [key]: before[key] }, { [key]: after[key] }),
  );
  return sentences(
    imageOf(from) !== imageOf(to) && `Changes the image from ${imageOf(from)} to ${imageOf(to)}.`,
    replicasOf(from) !== replicasOf(to) && `Changes the replicas from ${replicasOf(from)} to ${replicasOf(to)}.`,
    others.length > 0 && `Changes these settings: ${others.join(', ')}.`,
  );
}

/** The settings that have no sentence of their own. */
function fieldsOf({
  TaskTemplate,
  Mode: _mode,
  Labels: ServiceLabels,
  ...service
}: ServiceSpec): Record<string, unknown> {
  const { ContainerSpec, ForceUpdate: _force, ...task } = TaskTemplate;
  const { Image: _image, ...container } = ContainerSpec;
  return { ...service, ServiceLabels, ...task, ...container };
}

function imageOf({ TaskTemplate }: ServiceSpec): string {
  return TaskTemplate.ContainerSpec.Image.replace(/@sha256:(.{12}).*/, ' ($1)');
}

function pace(replaced: number, config: UpdateConfig | undefined): string[] {
  const { parallelism, delayMs, order, failureAction } = effectiveUpdateConfig(config);
  const delay = delayMs > 0 ? `, ${formatDuration(delayMs * 1e6).replace(/(?<=[hm])0[ms]/g, '')} apart` : '';
  const steps = parallelism === 0 || parallelism >= replaced ? ' at once' : `, ${parallelism} at a time${delay}`;
  const reaction = { pause: 'pauses', continue: 'continues', rollback: 'is rolled back' }[failureAction];
  return [
    `Replaces ${count(replaced, 'task')}${steps}.`,
    order === 'stop-first'
      ? 'Each old task stops before its new one starts.'
      : 'Each new task starts before its old one stops.',
    `If new tasks fail, the update ${reaction}.`,
  ];
}

function unplaced({ Created }: Forecast): string | false {
  const tasks = Created.filter(({ NodeID }) => NodeID === '');
  return tasks[0] !== undefined && `${listed(tasks.map(({ Name }) => Name))} will stay pending: ${tasks[0].Err}.`;
}

function hostsOf({ Created }: Forecast): string {
  return listed([...new Set(Created.map(({ Hostname }) => Hostname))].filter((name) => name !== '').sort());
}

function sentences(...candidates: readonly (string | false)[]): string[] {
  return candidates.filter((text) => text !== false);
}
