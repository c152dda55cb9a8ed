/** The `build` key. Only `--build` checks it, so that a file may have keys for other tools. */

import { invalid } from '../lib/errors.ts';
import { asList, getOwn, isRecord } from '../lib/record.ts';
import { sameSpec } from '../model/equal.ts';
import { parseImageReference } from '../model/values/image-reference.ts';
import { checkValue } from './file/check.ts';
import type { Environment, Pairs, Section, ServiceEntry, StackFile } from './file/document.ts';
import type { LookUp } from './file/interpolate.ts';
import { at, PathError } from './file/location.ts';
import { buildShape } from './file/schema.ts';
import { parseBytes } from './file/values.ts';

export interface Build extends Recipe {
  /** The name of the image, with a tag. */
  readonly image: string;
  /** The keys of the services that run the image. */
  readonly services: readonly string[];
  /** More names for the image on the user's machine. */
  readonly tags: readonly string[];
  /** The platforms to build for. If the list is empty, those of the nodes are used. */
  readonly platforms: readonly string[];
}

/** What decides the content of an image. */
interface Recipe {
  /** An absolute path, or a URL. */
  readonly context: string;
  /** Relative to the context. */
  readonly dockerfile: string | undefined;
  readonly dockerfileText: string | undefined;
  readonly target: string | undefined;
  readonly args: Pairs;
  /**
   * Additional contexts, by the name that the Dockerfile uses. Each is a path or a URL, such as
   * `docker-image://NAME`.
   */
  readonly contexts: Pairs;
  readonly options: readonly BuildOption[];
  readonly secrets: readonly BuildSecret[];
  readonly ssh: readonly string[];
}

/** A flag of `docker buildx build`. */
export type BuildOption = readonly [flag: string, value: string];

type BuildSecret = { readonly id: string } & ({ readonly file: string } | { readonly value: string });

interface BuildEntry {
  readonly context: string;
  readonly dockerfile?: string;
  readonly target?: string;
  readonly args?: Environment;
  readonly platforms?: readonly string[];
  readonly secrets?: readonly (string | { readonly source: string; readonly target?: string })[];
  readonly ssh?: Environment;
  readonly additional_contexts?: Environment;
  readonly cache_from?: readonly string[];
  readonly cache_to?: readonly string[];
  readonly dockerfile_inline?: string;
  readonly entitlements?: readonly string[];
  readonly extra_hosts?: Pairs | string[];
  readonly isolation?: string;
  readonly labels?: Environment;
  readonly network?: string;
  readonly no_cache?: boolean;
  readonly no_cache_filter?: string | readonly string[];
  readonly privileged?: boolean;
  readonly provenance?: string | boolean;
  readonly pull?: boolean;
  readonly sbom?: string | boolean;
  readonly shm_size?: string;
  readonly tags?: readonly string[];
  readonly ulimits?: Readonly<Record<string, number | { readonly soft: number; readonly hard: number }>>;
}

/**
 * Returns a service's `image`, or else for a build `STACK/SERVICE` in the letters that a name may
 * have. Returns an empty string if the service has neither `image` nor `build`.
 */
export function imageOf(stack: string, key: string, { image = '', build }: ServiceEntry): string {
  if (image !== '' || build === undefined) return image;
  return `${spellForImage(stack)}/${spellForImage(key)}`;
}

/** Spells a name as a part of an image's name. Returns undefined if no letter or digit is left. */
export function spellForImage(name: string): string | undefined {
  return name
    .toLowerCase()
    .match(/[a-z0-9]+(_[a-z0-9]+)*/g)
    ?.join('-');
}

/** Lists one build for each image, in the order of `depends_on`. Errors: PathError. */
export function buildsOf(stack: string, file: StackFile, findVariables: Project['findVariables']): readonly Build[] {
  const nameOf = (key: string) => {
    const name = imageOf(stack, key, file.services[key] ?? {});
    return /:[^/]*$/.test(name) ? name : `${name}:latest`;
  };
  const builds = new Map<string, Build>();
  for (const key of dependenciesFirst(file)) {
    const entry = file.services[key] ?? {};
    if (entry['build'] === undefined) continue;
    const image = nameOf(key);
    at(['services', key, 'image'], () => {
      if (parseImageReference(image).digest !== undefined)
        throw invalid('a build gets its own digest: remove this one');
    });
    const services = Object.keys(file.services).filter((other) => nameOf(other) === image);
    const path = ['services', key, 'build'];
    const build = { image, services, ...at(path, () => settings(key, { stack, file, findVariables })) };
    if (!sameSpec(builds.get(image) ?? build, build))
      throw new PathError(path, `: another service builds ${image} differently: give each its own image`);
    builds.set(image, build);
  }
  return [...builds.values()];
}

function dependenciesFirst({ services }: StackFile): readonly string[] {
  const seen = new Set<string>();
  const visit = (key: string): readonly string[] => {
    if (seen.has(key)) return [];
    seen.add(key);
    const needed = services[key]?.depends_on ?? [];
    return [...(isRecord(needed) ? Object.keys(needed) : needed).flatMap(visit), key];
  };
  return Object.keys(services).flatMap(visit);
}

interface Project {
  readonly stack: string;
  readonly file: StackFile;
  findVariables(section: Section, key: string): LookUp;
}

function settings(key: string, project: Project): Omit<Build, 'image' | 'services'> {
  const { file, findVariables } = project;
  const variables = findVariables('services', key);
  const entry = checkValue(file.services[key]?.['build'], buildShape) as BuildEntry;
  const { context, dockerfile, dockerfile_inline: dockerfileText, target, platforms = [], tags = [] } = entry;
  if (dockerfile !== undefined && dockerfileText !== undefined)
    throw new PathError(['dockerfile_inline'], ' and dockerfile conflict: remove one');
  for (const tag of tags) at(['tags'], () => parseImageReference(tag));
  const wrong = platforms.find((platform) => !/^linux(\/[\w.]+){1,2}$/.test(platform));
  if (wrong !== undefined) throw new PathError(['platforms'], `: "${wrong}" is no platform like linux/arm64`);
  // An argument that is set nowhere keeps the default of the Dockerfile.
  const args = Object.entries(entry.args ?? {}).map(([name, value]) => [name, value ?? variables(name)]);
  const secrets = (entry.secrets ?? []).map((use) => {
    const { source, target: id = source } = typeof use === 'string' ? { source: use } : use;
    const { file: path, environment: name, content } = getOwn(file.secrets, source) ?? {};
    if (path !== undefined) return { id, file: path };
    const value = name === undefined ? content : findVariables('secrets', source)(name);
    if (value !== undefined) return { id, value };
    const why = name === undefined ? 'a file or an environment under the top-level secrets' : `the variable ${name}`;
    throw new PathError(['secrets'], `: the secret "${source}" needs ${why}`);
  });
  return {
    context,
    dockerfile,
    target,
    platforms,
    secrets,
    dockerfileText,
    tags,
    contexts: at(['additional_contexts'], () => contextsOf(entry, project)),
    options: optionsOf(entry),
    args: Object.fromEntries(args.filter(([, value]) => value !== undefined)),
    ssh: Object.entries(entry.ssh ?? {}).map(([id, path]) => (path === null ? id : `${id}=${path}`)),
  };
}

function contextsOf({ additional_contexts: given = {} }: BuildEntry, { stack, file }: Project): Pairs {
  const contexts = Object.entries(given).map(([name, source]) => {
    if (!source) throw invalid(`"${name}" needs a path, a URL or service:NAME`);
    const key = /^service:(.*)$/.exec(source)?.[1];
    if (key === undefined) return [name, source];
    const image = imageOf(stack, key, file.services[key] ?? {});
    if (image === '') throw invalid(`there is no service "${key}" with an image`);
    return [name, `docker-image://${image}`];
  });
  return Object.fromEntries(contexts);
}

function optionsOf(entry: BuildEntry): readonly BuildOption[] {
  const { extra_hosts: hosts = [], labels = {}, ulimits = {}, shm_size: shmSize } = entry;
  const values = {
    'add-host': Array.isArray(hosts)
      ? hosts.map((line) => line.replace('=', ':'))
      : Object.entries(hosts).map((pair) => pair.join(':')),
    allow: [...(entry.entitlements ?? []), ...(entry.privileged === true ? ['security.insecure'] : [])],
    'cache-from': entry.cache_from,
    'cache-to': entry.cache_to,
    isolation: entry.isolation,
    label: Object.entries(labels).map((pair) => pair.join('=')),
    network: entry.network,
    'no-cache': entry.no_cache,
    'no-cache-filter': entry.no_cache_filter,
    provenance: entry.provenance,
    pull: entry.pull,
    sbom: entry.sbom,
    'shm-size': shmSize && parseBytes(shmSize),
    ulimit: Object.entries(ulimits).map(([name, limit]) =>
      typeof limit === 'object' ? `${name}=${limit.soft}:${limit.hard}` : `${name}=${limit}`,
    ),
  };
  // Leave out `false`, which is the default of each option. To buildah, `--pull=false` would mean
  // "never".
  return Object.entries(values)
    .flatMap(([flag, value]) => [value ?? []].flat().map((one): BuildOption => [flag, String(one)]))
    .filter(([, value]) => value !== 'false');
}

/**
 * Removes the secrets that only builds use, so that they stay on the user's machine. A service with
 * `image` that is deployed without `--build` keeps them, as in Docker's stacks, which create every
 * secret.
 */
export function withoutBuildSecrets(file: StackFile, builds: boolean): StackFile {
  const services = Object.values(file.services);
  const ofBuilds = services
    .flatMap(({ build, image }) => (isRecord(build) && (builds || !image) ? asList(build['secrets']) : []))
    .map((use) => (isRecord(use) ? use['source'] : use));
  const ofTasks = services.flatMap(({ secrets = [] }) => secrets.map(({ source }) => source));
  const remaining = Object.entries(file.secrets).filter(([key]) => !ofBuilds.includes(key) || ofTasks.includes(key));
  return { ...file, secrets: Object.fromEntries(remaining) };
}
