/** The flags that become labels, because Docker's spec has no field for them. */
import { type Command, Option } from 'commander';
import { ownLabels } from '../../../model/services/labels.ts';
import type { Labels } from '../../../model/spec.ts';
import { formatDuration } from '../../../model/values/duration.ts';
import { collect, duration } from '../../options.ts';

export function addLabelFlags(command: Command): void {
  for (const { flag, help, value } of Object.values(ownLabels)) {
    // Routes have other flags in `update` than in `create`: see `route-flags.ts`.
    if (flag === undefined || value.form === 'routes') continue;
    if (value.form === 'list') command.option(flag, help, collect);
    else if (value.form === 'duration') command.option(flag, help, duration);
    else command.option(flag, help);
  }
}

export function flagLabels(flags: object): Labels {
  const entries = Object.values(ownLabels).flatMap(({ name, flag, value }) => {
    const given: unknown = flag && Reflect.get(flags, new Option(flag).attributeName());
    if (given === undefined || value.form === 'routes') return [];
    return [[name, value.form === 'duration' ? formatDuration(Number(given)) : [given].flat().join(',')]];
  });
  return Object.fromEntries(entries);
}
