/** Words how a refusal is answered by a label of the service, which every client can send. Pure. */

import { stackLabel } from '../../model/services/labels.ts';
import type { ServiceSpec } from '../../model/spec.ts';

export interface LabelQuestion {
  readonly spec: ServiceSpec;
  /** The service does not exist yet, so no update can give it the label. */
  readonly isNew: boolean;
  readonly label: string;
  /** What each of the label's values means. */
  readonly answers: Readonly<Record<string, string>>;
}

/**
 * Lists the lines that say where the label goes. The leader cannot tell a deploy by Docker's client
 * from `service scale`, so a service of a stack gets both ways.
 */
export function describeAnswers({ spec, isNew, label, answers }: LabelQuestion): readonly string[] {
  const formatAll = (format: (value: string) => string): readonly string[] =>
    Object.entries(answers).map(([value, meaning]) => `    ${format(value)}  # ${meaning}`);
  const formatUpdate = (value: string): string => `tscluster service update --label-add ${label}=${value} ${spec.Name}`;
  const stack = spec.Labels[stackLabel];
  if (stack === undefined) {
    return isNew
      ? ['Repeat the command with one of:', ...formatAll((value) => `--label ${label}=${value}`)]
      : ['Run one of these, and repeat the command:', ...formatAll(formatUpdate)];
  }
  const key = spec.Name.replace(`${stack}_`, '');
  return [
    `Write one of these under deploy.labels of ${key} in the stack file, and deploy again:`,
    ...formatAll((value) => `${label}: "${value}"`),
    ...(isNew ? [] : [`Without a deploy, first run: ${formatUpdate(Object.keys(answers)[0] ?? '')}`]),
  ];
}
