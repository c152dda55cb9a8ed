/**
 * Versions of secrets and configs. The content of an object never changes: new content is a new
 * object, which takes over the name. Specs name a version by its id. Pure.
 */

import { packedLabel, withoutSharedWrites } from './packed-files.ts';
import type { ConfigSpec, ServiceSpec } from './spec.ts';
import type { ClusterView } from './view.ts';

export const fileKinds = ['secret', 'config'] as const;
export type FileKind = (typeof fileKinds)[number];

/** Absent data means unchanged, because clients cannot read secrets. */
export function sameContent(stored: ConfigSpec, given: ConfigSpec): boolean {
  const isUpload = [stored, given].every(({ Labels }) => Labels?.[packedLabel] !== undefined);
  const bytesOf = ({ Data }: ConfigSpec) => {
    const bytes = Buffer.from(Data, 'base64');
    return isUpload ? withoutSharedWrites(bytes) : bytes;
  };
  const sameData = !given.Data || bytesOf(given).equals(bytesOf(stored));
  return sameData && (stored.Templating?.Name ?? '') === (given.Templating?.Name ?? '');
}

/** The ids of the secrets and configs that a task, a service or a rollback needs. */
export function neededVersions(view: ClusterView): ReadonlySet<string> {
  const specs = new Set(Array.from(view.list('task'), ({ spec }) => spec));
  for (const { spec } of view.list('revision')) specs.add(spec.TaskTemplate);
  for (const { spec, previousSpec = spec } of view.list('service'))
    specs.add(spec.TaskTemplate).add(previousSpec.TaskTemplate);
  const ids = new Set<string>();
  for (const { ContainerSpec } of specs) {
    for (const { SecretID } of ContainerSpec.Secrets ?? []) ids.add(SecretID);
    for (const { ConfigID } of ContainerSpec.Configs ?? []) ids.add(ConfigID);
  }
  for (const { deployed } of view.list('service'))
    for (const { Before } of deployed?.RouteSecrets ?? []) ids.add(Before);
  return ids;
}

/** The spec with version `id` wherever it uses `name`. */
export function withVersion(spec: ServiceSpec, kind: FileKind, name: string, id: string): ServiceSpec {
  const { ContainerSpec } = spec.TaskTemplate;
  const { Secrets = [], Configs = [] } = ContainerSpec;
  const uses =
    kind === 'secret'
      ? { Secrets: Secrets.map((use) => (use.SecretName === name ? { ...use, SecretID: id } : use)) }
      : { Configs: Configs.map((use) => (use.ConfigName === name ? { ...use, ConfigID: id } : use)) };
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, ContainerSpec: { ...ContainerSpec, ...uses } } };
}
