/** Says in sentences what a change will do. Pure. */

import { listed } from '../lib/listed.ts';
import { plural } from '../lib/text.ts';
import type { EffectiveUpdateConfig } from '../model/defaults.ts';
import { replicasOf } from '../model/defaults.ts';
import type { Forecast } from '../model/messages/explain.ts';
import { stopsAll } from '../model/releases/interruption.ts';
import {
  goesByRoom,
  inheritsStartFirst,
  readRollbackConfig,
  readUpdateConfig,
} from '../model/releases/update-order.ts';
import { showChange, type ValueOptions } from '../model/services/change-text.ts';
import { diffSpecs } from '../model/services/spec-diff.ts';
import type { ServiceSpec } from '../model/spec.ts';
import { formatDuration } from '../model/values/duration.ts';
import type { Plan } from './protocol.ts';

interface Change extends ValueOptions {
  readonly from: ServiceSpec;
  readonly to: ServiceSpec;
  /** The names of the networks, by id. */
  readonly networks?: ReadonlyMap<string, string>;
}

interface Update extends Change {
  readonly rollback: boolean;
  /** The service keeps an anonymous volume, and so stops first. */
  readonly keepsVolume?: boolean;
  /** What the service's tasks wait for, such as the migration before its first start. */
  readonly wait?: string | undefined;
}

export function describeUpdate(forecast: Forecast, update: Update): Plan {
  const { from, to, rollback } = update;
  const { Created, More, Kept, Replaced, Removed } = forecast;
  const added = Created.length + More - Replaced;
  const inherited = inheritsStartFirst(from, to) && !unplaced(forecast) ? 'start-first' : undefined;
  const ofSpec = rollback ? readRollbackConfig(to, inherited) : readUpdateConfig(to);
  const stopsFirst = update.keepsVolume || (forecast.StopsForRoom && goesByRoom(to, rollback));
  const config: EffectiveUpdateConfig = stopsFirst ? { ...ofSpec, order: 'stop-first' } : ofSpec;
  const onlyScales = !rollback && replicasOf(from) !== replicasOf(to);
  const hosts = hostsOf(forecast);
  const wait = rollback || Replaced === 0 ? undefined : update.wait;
  const replaces = Replaced > 0 && !onlyScales && wait === undefined;
  return {
    effects: sentences(
      ...changesOf(update),
      added > 0 && `Starts ${plural(added, 'new task')}${Replaced === 0 && hosts !== '' ? ` on ${hosts}` : ''}.`,
      Removed > 0 && `Stops ${plural(Removed, 'task')}.`,
      ...(replaces ? pace(Replaced, config) : []),
      wait !== undefined && !onlyScales && `Replaces no task yet: the update of ${plural(Replaced, 'task')} waits.`,
      Replaced > 0 && onlyScales && `An earlier update has yet to replace ${plural(Replaced, 'task')}.`,
      Kept > 0 && `Leaves ${plural(Kept, 'task')} untouched.`,
      added + Removed + Replaced + Kept === 0 && 'No task starts or stops.',
    ),
    warnings: sentences(
      unplaced(forecast),
      wait !== undefined && `The new tasks of ${to.Name} wait: ${wait}.`,
      stopsAll(config, forecast) && replaces && `${to.Name} will be unavailable until a new task has started.`,
      Removed > 0 && Kept + Created.length === 0 && `${to.Name} will have no tasks.`,
    ),
  };
}

/** Lists the changed settings. The counter behind a restart is no setting. */
export function changesOf({ from, to, networks, showValues }: Change): string[] {
  return diffSpecs(from, to, networks)
    .filter(({ Field }) => Field !== 'forced restarts')
    .map((change) => showChange(change, { showValues }).Text);
}

function pace(replaced: number, config: EffectiveUpdateConfig): string[] {
  const { parallelism, delayMs, order, failureAction } = config;
  const delay = delayMs > 0 ? `, ${formatDuration(delayMs * 1e6).replace(/(?<=[hm])0[ms]/g, '')} apart` : '';
  const steps = parallelism === 0 || parallelism >= replaced ? ' at once' : `, ${parallelism} at a time${delay}`;
  const reaction = { pause: 'pauses', continue: 'continues', rollback: 'is rolled back' }[failureAction];
  return [
    `Replaces ${plural(replaced, 'task')}${steps}.`,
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
  if (Created.some(({ MayDiffer }) => MayDiffer)) return '';
  return listed([...new Set(Created.map(({ Hostname }) => Hostname))].filter((name) => name !== '').sort());
}

function sentences(...candidates: readonly (string | false)[]): string[] {
  return candidates.filter((text) => text !== false);
}
