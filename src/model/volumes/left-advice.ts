/** The words of a refusal to start a service without its files, for each client. Pure. */

import { listed } from '../../lib/listed.ts';
import { printable, shellArgument } from '../../lib/text.ts';
import { type LeftData, unknownPath } from '../messages/plan-findings.ts';
import { ownLabels, stackLabel } from '../services/labels.ts';
import type { Mount, ServiceSpec } from '../spec.ts';
import { isSamePath } from './anonymous-mounts.ts';
import { describeSource } from './copy-advice.ts';
import { isWithin } from './database-servers.ts';
import { readKeptOrigin } from './kept.ts';

/** The most commands that one refusal prints, since an error's length has a limit. */
const copiesMax = 10;

/** Whether a consent names the mount's source. A label splits a path that has commas. */
export function isNamedIn(names: readonly string[], { Source = '' }: Pick<Mount, 'Source'>): boolean {
  const split = (text: string) => text.split(',').map((part) => part.trim());
  const parts = names.flatMap(split);
  return split(Source).every((part) => parts.includes(part));
}

/** Says what the service would find in place of its files. */
export function describeLeft({ current, path, next, silent, movedFrom, filledBy }: LeftData): string {
  const other = next?.Source === current.Source ? 'another folder of ' : '';
  const found = next === undefined ? 'no mount' : other + describeSource(next);
  const place = path === unknownPath ? 'it' : path;
  const subject =
    movedFrom === undefined ? `${place} would` : `the database would move from ${movedFrom} to ${path}, and`;
  const files = silent === undefined ? 'has files' : `may have files (no answer from ${listed(silent)})`;
  const cause =
    filledBy === undefined ? '' : `. The image ${filledBy} has filled it, so no other image gets it by itself`;
  return `${subject} get ${found} in place of ${describeSource(current)}, which ${files}${cause}`;
}

/** Says what has to go so that the files stay. Undefined: mounting them at their target is enough. */
export function describeUndo({ current, next, movedFrom }: LeftData): string | undefined {
  if (movedFrom !== undefined) return `undo the change of the image, variable or mount that moves the database`;
  const isBelow = next && isWithin(next.Target, current.Target) && !isSamePath(next.Target, current.Target);
  return isBelow ? `remove the mount at ${next.Target}` : undefined;
}

/** Lists the lines that say how to take the files along. `repeat` is the step that makes the change. */
export function listCopySteps(left: readonly LeftData[], repeat: string): readonly string[] {
  const binds = left.filter((one) => one.next?.Type === 'bind' && one.next.Source !== one.current.Source);
  const byHand = binds.flatMap(({ next, path, movedFrom }) =>
    next && isSamePath(next.Target, path) && movedFrom === undefined
      ? `# copy them to ${next.Source} on each node that has them`
      : [],
  );
  const copies = [...new Set([...left.flatMap((one) => one.copies ?? []), ...byHand])];
  if (copies.length === 0 || copies.length > copiesMax) return [];
  const writers = new Set(left.flatMap(({ writer }) => writer ?? []));
  const steps = [
    ...Array.from(writers, (name) => `tscluster service stop ${name}`),
    ...copies,
    `# ${repeat}`,
    ...new Set(left.flatMap(({ service, writer }) => (writer === service ? `tscluster service start ${service}` : []))),
  ];
  return ['To take them along:', ...steps.map((step) => `    ${step}`)];
}

export function formatLeaveFlags(sources: Iterable<string>): string {
  return Array.from(sources, (source) => `--leave-volume ${shellArgument(source)}`).join(' ');
}

/** Words the refusal of one write. Our own deploy words its plan's findings with the file's lines. */
export function describeRefusal(spec: ServiceSpec, left: readonly LeftData[], isNew: boolean): string {
  // A client that changes a service reads its spec first, and the API gives each a `Runtime`.
  const isFromFile = stackLabel in spec.Labels && !spec.TaskTemplate.Runtime;
  const repeat = isFromFile ? 'deploy again' : 'repeat this change';
  const keeps = new Set(left.map((one) => describeKeeping(one, isFromFile, isNew)));
  return [
    `service ${spec.Name} would start without its files:`,
    ...new Set(left.map((one) => `    ${describeLeft(one)}`)),
    `To keep them, ${[...keeps].join('; ')}. Then ${repeat}`,
    ...listCopySteps(left, repeat),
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
  const key = Source.replace(/[^\w.-]+/g, '-');
  const entry = `${key}: { name: ${JSON.stringify(Source)}, external: true }`;
  const where =
    Target === unknownPath ? `with its path in place of ${unknownPath}` : 'in place of any other mount there';
  return `write "${key}:${Target}" under the service's volumes, ${where}, and ${entry} under the top-level volumes`;
}

function describeConsent(spec: ServiceSpec, left: readonly LeftData[], isFromFile: boolean, isNew: boolean): string {
  const { name, read } = ownLabels.leaveVolume;
  const sources = new Set(left.map(({ current }) => current.Source ?? ''));
  const value = [...read(spec.Labels), ...sources].join();
  if (isFromFile) return `write ${name}: ${JSON.stringify(value)} under the service's deploy.labels, and deploy again`;
  const [verb, flag] = isNew ? ['create', '--label'] : ['update', '--label-add'];
  return `add ${formatLeaveFlags(sources)} to "tscluster service ${verb}", or ${flag} ${shellArgument(`${name}=${value}`)} to "docker service ${verb}"`;
}
