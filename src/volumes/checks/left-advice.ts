/** The words of a refusal to start a service without its files, for each client. Pure. */

import { listed } from '../../lib/listed.ts';
import { printable, shellArgument } from '../../lib/text.ts';
import type { LeftData } from '../../model/messages/plan-findings.ts';
import { ownLabels, stackLabel } from '../../model/services/labels.ts';
import type { Mount, ServiceSpec } from '../../model/spec.ts';
import { isSamePath } from '../../model/volumes/anonymous-mounts.ts';
import { isWithin } from '../../model/volumes/database-servers.ts';
import { readKeptOrigin } from '../../model/volumes/kept.ts';
import { describeSource } from './copy-advice.ts';

/** The most commands that one refusal prints, since an error's length has a limit. */
const copiesMax = 10;

/** Whether a consent names the mount's source. A label splits a path that has commas. */
export function isNamedIn(names: readonly string[], { Source = '' }: Pick<Mount, 'Source'>): boolean {
  const split = (text: string) => text.split(',').map((part) => part.trim());
  const parts = names.flatMap(split);
  return split(Source).every((part) => parts.includes(part));
}

/** Says what the service would find in place of its files. */
export function describeLeft(left: LeftData): string {
  const { current, path, next, silent, movedFrom, filledBy } = left;
  const other = next?.Source === current.Source ? 'another folder of ' : '';
  const found = next === undefined ? 'no mount' : other + describeSource(next);
  const subject =
    movedFrom === undefined ? `${path} would` : `the database would move from ${movedFrom} to ${path}, and`;
  const files = silent === undefined ? 'has files' : `may have files (no answer from ${listed(silent)})`;
  const cause =
    filledBy === undefined ? '' : `. The image ${filledBy} has filled it, so no other image gets it by itself`;
  return `${subject} get ${found} in place of ${describeSource(current)}, which ${files}${cause}${isCovered(left) && readKeptOrigin(current) ? keptNote : ''}`;
}

const keptNote = '. To leave that volume unmounts all of it: to do without this folder alone, empty it first';

/** Whether a new mount hides one folder of the source. */
function isCovered({ current, next, movedFrom }: LeftData): boolean {
  if (next === undefined || movedFrom !== undefined) return false;
  return isWithin(next.Target, current.Target) && !isSamePath(next.Target, current.Target);
}

/**
 * Says what has to go so that the files stay. Undefined: mounting them at their target is enough.
 */
export function describeUndo(left: LeftData): string | undefined {
  if (left.movedFrom !== undefined) return 'undo the change of the image, variable or mount that moves the database';
  return isCovered(left) ? `remove the mount at ${left.next?.Target}` : undefined;
}

/**
 * Lists the lines that say how to take the files along. `repeat` is the step that makes the change.
 */
export function listCopySteps(left: readonly LeftData[], repeat: string): readonly string[] {
  const listCopies = (all: readonly LeftData[]) => [...new Set(all.flatMap((one) => one.copies ?? describeCopy(one)))];
  // A covered folder is read from the running task.
  const whole = left.filter((one) => !isCovered(one) && listCopies([one]).length > 0);
  const [live, stopped] = [listCopies(left.filter(isCovered)), listCopies(whole)];
  if (live.length + stopped.length === 0 || live.length + stopped.length > copiesMax) return [];
  const steps = [
    ...live,
    ...new Set(whole.flatMap(({ writer }) => (writer ? `tscluster service stop ${writer}` : []))),
    ...stopped,
    `# ${repeat}`,
    ...new Set(
      whole.flatMap(({ service, writer }) => (writer === service ? `tscluster service start ${service}` : [])),
    ),
  ];
  const heading = live.length === 0 ? 'To take them along:' : 'To take them along, while nothing writes there:';
  return [heading, ...steps.map((step) => `    ${step}`)];
}

/** Says how to fill a bind, which no command of ours does. */
function describeCopy({ current, next, path, movedFrom }: LeftData): readonly string[] {
  if (next?.Type !== 'bind' || next.Source === undefined || movedFrom !== undefined) return [];
  const old = current.Type === 'bind' ? current.Source : undefined;
  const isNested = old !== undefined && (isWithin(old, next.Source) || isWithin(next.Source, old));
  return isSamePath(next.Target, path) && !isNested ? [`# copy them to ${next.Source} on each node that has them`] : [];
}

export function formatLeaveFlags(sources: Iterable<string>): string {
  return Array.from(sources, (source) => `--leave-volume ${shellArgument(source)}`).join(' ');
}

/**
 * Words the refusal of one write. Our own deploy words its plan's findings with the file's lines.
 */
export function describeRefusal(spec: ServiceSpec, left: readonly LeftData[], isNew: boolean): string {
  // A spec without `Runtime` comes from a stack's file: `service update` sends back the spec that
  // it has read, to which the API has added one.
  const isFromFile = stackLabel in spec.Labels && !spec.TaskTemplate.Runtime;
  const repeat = isFromFile ? 'deploy again' : 'repeat this change';
  const keeps = new Set(left.map((one) => describeKeeping(one, isFromFile, isNew)));
  return [
    `service ${spec.Name} would start without its files:`,
    ...new Set(left.map((one) => `    ${describeLeft(one)}`)),
    `To keep them, ${[...keeps].join('; ')}. Then ${repeat}`,
    ...listCopySteps(left, `${repeat} (give docker --detach, or it waits for the stopped service)`),
    `To go on without them, which deletes nothing, ${describeConsent(spec, left, isFromFile, isNew)}`,
  ]
    .map((line) => printable(line))
    .join('\n');
}

function describeKeeping(left: LeftData, isFromFile: boolean, isNew: boolean): string {
  const { Source = '', Target } = left.current;
  const undo = describeUndo(left);
  if (undo !== undefined) return undo;
  if (!isNew && readKeptOrigin(left.current) === undefined) return `leave the mount at ${Target} as it was`;
  if (!isFromFile) {
    const mount = `--mount${isNew ? '' : '-add'} ${shellArgument(`source=${Source},target=${Target}`)}`;
    return `give ${mount} in place of any other mount there`;
  }
  if (left.current.Type === 'bind')
    return `write "${Source}:${Target}" under the service's volumes, as the only mount there`;
  const key = Source.replace(/[^\w.-]+/g, '-');
  const entry = `${key}: { name: ${JSON.stringify(Source)}, external: true }`;
  return `write "${key}:${Target}" under the service's volumes, in place of any other mount there, and ${entry} under the top-level volumes`;
}

function describeConsent(spec: ServiceSpec, left: readonly LeftData[], isFromFile: boolean, isNew: boolean): string {
  const { name, read } = ownLabels.leaveVolume;
  const sources = new Set(left.map(({ current }) => current.Source ?? ''));
  const value = [...read(spec.Labels), ...sources].join();
  if (isFromFile) return `write ${name}: ${JSON.stringify(value)} under the service's deploy.labels, and deploy again`;
  const [verb, flag] = isNew ? ['create', '--label'] : ['update', '--label-add'];
  return `add ${formatLeaveFlags(sources)} to "tscluster service ${verb}", or ${flag} ${shellArgument(`${name}=${value}`)} to "docker service ${verb}"`;
}
