/**
 * After the rollback of a stack, each service has the spec of the deploy that the command has named.
 * Only the numbers come from the history. What each deploy had comes from the user's file, or for an
 * entry by hand from the specs before the command that has stored it.
 *
 * The exceptions are those of the manual. The migration keeps its spec, and a later service stays.
 * A service may keep a later password if the command says so. It may keep its size.
 */
import type { Command, Ending, List, Spec, Specs } from './list.ts';
import { type Finding, hasFailedLookup, listCommands } from './timeline.ts';

interface Entry {
  /** Undefined: a failed lookup has left the file's images out. */
  readonly specs: Specs | undefined;
  /** The specs around each command, from this entry's deploy on. */
  readonly since: Specs[];
}

export function checkReturns(list: List, ending: Ending): Finding[] {
  const entries = new Map<number, Entry>([[1, { specs: ending.first, since: [] }]]);
  return listCommands(ending).flatMap((command) => {
    const { before, after, file, history = [] } = command;
    const deployed = file === undefined || hasFailedLookup(list, command) ? undefined : file;
    for (const { Deploy, By } of history)
      if (!entries.has(Number(Deploy)))
        entries.set(Number(Deploy), { specs: By === '(by hand)' ? before : deployed, since: [] });
    const texts = checkCommand(command, entries);
    for (const { since } of entries.values()) since.push(before, after);
    return texts.map((text) => ({ at: command.step, check: 'return', text }));
  });
}

function checkCommand(command: Command, entries: ReadonlyMap<number, Entry>): string[] {
  const { before, after, file, history, text } = command;
  if (history === undefined) return [];
  if (file === undefined && text.includes('nothing was rolled back'))
    return JSON.stringify(after) === JSON.stringify(before) ? [] : ['a refusal has changed a spec'];
  const target = Number(/^Returning stack shop .*to deploy (\d+)/m.exec(text)?.[1]);
  const { specs, since } = entries.get(target) ?? {};
  // `--rollback-on-failure` names the services that it leaves.
  if (specs === undefined || text.includes('To undo that too')) return [];
  return Object.entries(after).flatMap(([key, now]) => {
    const wanted = key === 'migrate' ? before[key] : specs[key];
    // The failed deploy itself may have changed the migration.
    if (wanted === undefined || (key === 'migrate' && file !== undefined)) return [];
    const had = [before, file, ...since].flatMap((one) => one?.[key] ?? []);
    // It may also return to a password between the two, which a line on that secret has to say.
    const words = now.password === before[key]?.password ? 'keeps the updated content' : '';
    const isNamed = (line: string) => [`shop_${key}`, 'secret shop_pw', words].every((part) => line.includes(part));
    // A rotation that it has rolled back by itself counts, if another service has kept that.
    const known = [...had, ...Object.values(before)];
    const mayKeep = known.some(({ password }) => password === now.password) && text.split('\n').some(isNamed);
    const isRight =
      now.image === wanted.image &&
      now.settings === wanted.settings &&
      (now.password === wanted.password || mayKeep) &&
      [wanted, ...had].some(({ replicas }) => replicas === now.replicas);
    return isRight ? [] : `${key} has ${describe(now)}, but had ${describe(wanted)} in deploy ${target}`;
  });
}

function describe({ image, password, settings, replicas }: Spec): string {
  return [image, password, settings, replicas !== undefined && `x${replicas}`].filter(Boolean).join(' ');
}
