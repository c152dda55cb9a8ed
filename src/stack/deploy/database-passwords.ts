/**
 * A database's image sets its passwords only on an empty volume, so a deploy cannot change them.
 * Pure.
 */

import { listed } from '../../lib/listed.ts';
import { printable } from '../../lib/text.ts';
import { listSecretVariables } from '../../model/services/secret-variables.ts';
import type { ContainerSpec } from '../../model/spec.ts';
import { databaseOf, isWithin, readVariable } from '../../model/volumes/database-servers.ts';
import type { StackPlan } from '../convert.ts';
import type { Notice } from './notices.ts';
import type { Operation } from './operations.ts';

/**
 * Notes each database that stays on its volume and gets another password. No note quotes a
 * password.
 */
export function noteChangedPasswords({ services }: StackPlan, operations: readonly Operation[]): readonly Notice[] {
  const written = operations.filter((one) => one.kind === 'service');
  return services.flatMap(({ key, spec: { Name } }) => {
    const { spec, existing } = written.findLast(({ name }) => name === Name) ?? {};
    if (spec === undefined || existing === undefined) return [];
    const [before, after] = [existing.Spec.TaskTemplate.ContainerSpec, spec.TaskTemplate.ContainerSpec];
    const server = databaseOf(spec);
    if (!server?.mount?.Source || server.mount.Source !== databaseOf(existing.Spec)?.mount?.Source) return [];
    const { passwordVariables = [] } = server.database;
    const known = passwordVariables.flatMap((name) => identifyPassword(before, name) ?? []);
    // A first password needs no note: it mends a start that has failed for the lack of a password,
    // and so has written nothing.
    if (known.length === 0 && !existing.ServiceStatus?.RunningTasks) return [];
    const changed = passwordVariables.filter((name) => {
      const [old, next] = [identifyPassword(before, name), identifyPassword(after, name)];
      // MariaDB reads MySQL's variables too, so a password may only have moved to another name.
      return next !== undefined && (old === undefined ? !known.includes(next) : old !== next);
    });
    if (changed.length === 0) return [];
    const text = `${Name} gets another ${listed(changed)}, but a database that exists keeps its old password. Unless you have changed it in the database too, see "Change the password" in docs/databases.md`;
    return { kind: 'database-password', text: printable(text), services: [key], subject: Name };
  });
}

/**
 * Returns a text that changes with the password: its value, or the id of the secret that has it.
 */
function identifyPassword(container: ContainerSpec, variable: string): string | undefined {
  const secret = listSecretVariables(container).get(variable);
  if (secret !== undefined) return `${secret.SecretName} ${secret.SecretID}`;
  const path = readVariable(container, `${variable}_FILE`);
  if (!path) return readVariable(container, variable) || undefined;
  const { Secrets = [], Configs = [] } = container;
  const files = [
    ...Secrets.map(({ SecretID: id, SecretName: name, File }) => ({ id, name, File, folder: '/run/secrets' })),
    ...Configs.map(({ ConfigID: id, ConfigName: name, File }) => ({ id, name, File, folder: '' })),
  ];
  const file = files.find(({ name, File, folder }) => {
    const target = File?.Name || name;
    return isWithin(path, target.startsWith('/') ? target : `${folder}/${target}`);
  });
  return file === undefined ? path : `${file.name} ${file.id}`;
}
