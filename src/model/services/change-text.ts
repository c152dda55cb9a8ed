/**
 * How a change of a spec is shown. Plans end up in the logs of CI jobs, and no rule can tell a
 * password from other text. So a field of free text shows its value only on request. Pure.
 */
import { defined } from '../../lib/defined.ts';
import { describeRouteChanges, hideHeaders } from '../routes/diff.ts';
import { hiddenValue } from '../values/hidden.ts';
import { ownLabels } from './labels.ts';
import type { FieldChange } from './spec-diff.ts';

export interface ValueOptions {
  /**
   * Show the values of variables, commands, labels, health checks, options of drivers and headers.
   */
  readonly showValues?: boolean | undefined;
}

export interface ShownChange extends FieldChange {
  /**
   * The change as one line. Digests are shortened, and the unchanged parts of routes are left out.
   */
  readonly Text: string;
}

const freeFields: readonly RegExp[] = [
  /^(command|entrypoint|healthcheck\.test)$/,
  /^(environment|labels|deploy\.labels|logging\.options)\./,
  /^volumes\..*\.volume\.(labels|driver_config\.options)\./s,
];

/** The labels that hold no free text: those that a stack adds, and our own. */
const fixedLabels: ReadonlySet<string> = new Set([
  'com.docker.stack.namespace',
  'com.docker.stack.image',
  ...Object.values(ownLabels).map(({ name }) => name),
]);

/** Returns a change as people and programs get to see it. */
export function showChange(change: FieldChange, { showValues = false }: ValueOptions): ShownChange {
  const { Field } = change;
  const show = (value: string | undefined) => (showValues || value === undefined ? value : hideValue(Field, value));
  const [Old, New] = [show(change.Old), show(change.New)];
  const text =
    Field === ownLabels.routes.stackKey
      ? describeRouteChanges(change.Old, change.New, showValues)
      : `${Old ?? '(none)'} -> ${New ?? '(none)'}`.replace(/(@sha256:[0-9a-f]{12})[0-9a-f]{52}/g, '$1');
  return { Field, ...defined({ Old, New }), Text: `${Field}: ${text}` };
}

function hideValue(field: string, value: string): string {
  if (field === ownLabels.routes.stackKey) return hideHeaders(value);
  if (fixedLabels.has(field.replace(/^(deploy\.)?labels\./, ''))) return value;
  return freeFields.some((pattern) => pattern.test(field)) ? hiddenValue : value;
}
