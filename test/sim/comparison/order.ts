/**
 * No deploy starts code before its migration. This reads only the user's files and what the
 * containers have done.
 */
import type { Ending, List } from './list.ts';
import { type Finding, findDependency, listCommands, listEvents, readTag } from './timeline.ts';

export function checkOrder(list: List, ending: Ending): Finding[] {
  const files = listCommands(ending).flatMap(({ file }) => file ?? []);
  const events = listEvents(ending);
  const migrations = events.filter(({ key }) => key === 'migrate');
  const findings = events.flatMap(({ at, step, key, image, does }): Finding | [] => {
    const need = findDependency(list, key, 'migrate');
    const migration = files.find((file) => file[key]?.image === image)?.migrate.image;
    if (does !== 'starts' || need === undefined || migration === undefined) return [];
    // A later migration includes the earlier ones.
    const completions = migrations.filter((one) => one.does === 'completes' && one.at <= at);
    if (readTag(migration) <= Math.max(1, ...completions.map((one) => readTag(one.image)))) return [];
    // An optional migration may fail, so only one that passes at its first attempt has to come first.
    const passesAtOnce = migrations.filter((one) => one.image === migration)[1]?.does === 'completes';
    if (need === 'optional' && !passesAtOnce) return [];
    return { at: step, check: 'order', text: `${key} starts ${image} before ${migration} has completed` };
  });
  return findings.filter((one, index) => findings.findIndex(({ text }) => text === one.text) === index);
}
