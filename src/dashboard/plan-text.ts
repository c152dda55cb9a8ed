/** Says in sentences what a change will do. Pure. */
import { count } from '../live/health.ts';
import type { TaskRow } from '../live/state.ts';
import { effectiveUpdateConfig, replicasOf } from '../model/defaults.ts';
import { formatDuration } from '../model/duration.ts';
import { sameSpec } from '../model/equal.ts';
import type { Forecast } from '../model/explain.ts';
import type { ServiceSpec, UpdateConfig } from '../model/spec.ts';
import type { Plan } from './protocol.ts';

interface Update {
  readonly from: ServiceSpec;
  readonly to: ServiceSpec;
  readonly rollback: boolean;
}

const namesMax = 5;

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

/**
 * `forecast` is that of the service without the drained node, and `tasks` are its tasks there. The
 * text names no nodes, because the moves of other services change the scheduler's choice.
 */
export function describeMove(
  forecast: Forecast,
  { Name, Mode, TaskTemplate }: ServiceSpec,
  tasks: readonly Pick<TaskRow, 'slot'>[],
): Plan {
  if (Mode.Replicated === undefined) {
    const what = Mode.ReplicatedJob === undefined ? 'its task here stops' : 'its tasks here start again elsewhere';
    return { effects: [`${Name}: ${what}.`], warnings: [] };
  }
  if (TaskTemplate.RestartPolicy?.Condition === 'none') {
    return {
      effects: [],
      warnings: [`${Name} will lose ${count(tasks.length, 'task')}, because its restart condition is "none".`],
    };
  }
  // During an update, the forecast also lists tasks of other nodes.
  const here = new Set(tasks.map(({ slot }) => `${Name}.${slot}`));
  const pending = forecast.Created.filter((task) => here.has(task.Name) && task.NodeID === '');
  const placed = here.size - pending.length;
  const stuck = unplaced({ Created: pending });
  const volumes = (TaskTemplate.ContainerSpec.Mounts ?? []).filter(({ Type }) => Type === 'volume');
  const names = listed(volumes.map(({ Source, Target }) => Source || Target));
  return {
    effects: sentences(placed > 0 && `${Name}: moves ${count(placed, 'task')} elsewhere.`),
    warnings: sentences(
      stuck && `${stuck} The drain stops its tasks here all the same.`,
      volumes.length > 0 && `${Name} mounts ${names}. Data in local volumes stays on this node.`,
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

function unplaced({ Created }: Pick<Forecast, 'Created'>): string | false {
  const tasks = Created.filter(({ NodeID }) => NodeID === '');
  return tasks[0] !== undefined && `${listed(tasks.map(({ Name }) => Name))} will stay pending: ${tasks[0].Err}.`;
}

function hostsOf({ Created }: Forecast): string {
  return listed([...new Set(Created.map(({ Hostname }) => Hostname))].filter((name) => name !== '').sort());
}

function listed(names: readonly string[]): string {
  const shown = names.length > namesMax ? [...names.slice(0, namesMax), 'others'] : names;
  return new Intl.ListFormat('en-GB').format(shown);
}

function sentences(...candidates: readonly (string | false)[]): string[] {
  return candidates.filter((text) => text !== false);
}
