/** Tells the releases of a service apart, so that a proxy keeps each visitor on one. Pure. */
import { hashOf } from '../lib/hash.ts';
import type { TaskSpec } from '../model/spec.ts';
import { omitKeptMounts } from '../model/volumes/kept.ts';

/** The hash of each spec that was asked for. It stays right, because a spec never changes. */
const known = new WeakMap<TaskSpec, string>();

/**
 * Hashes what decides the files that a task serves. A restart, a move or a new limit keeps the
 * result. It is short, because all nodes get it, and variables may hold passwords.
 */
export function identifyRelease(spec: TaskSpec): string {
  return known.getOrInsertComputed(spec, () => (hashOf(describeContent(omitKeptMounts(spec))) >>> 8).toString(16));
}

/** Sorts the lists, because Docker's client reorders them in any update. */
function describeContent({ ContainerSpec }: TaskSpec): string {
  const { Image, Command = [], Args = [], Dir = '', Env = [], Secrets = [], Configs = [], Mounts = [] } = ContainerSpec;
  const files = [
    ...Secrets.map(({ SecretID }) => SecretID),
    ...Configs.map(({ ConfigID }) => ConfigID),
    ...Mounts.map(({ Source = '', Target }) => `${Source}:${Target}`),
  ];
  return JSON.stringify([Image, Command, Args, Dir, Env.toSorted(), files.toSorted()]);
}
