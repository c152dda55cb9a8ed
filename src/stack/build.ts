/** The `build` key. Only `--build` checks it, so that a file may have keys for other tools. */
import { invalid } from '../lib/errors.ts';
import { asList, isRecord } from '../lib/record.ts';
import { sameSpec } from '../model/equal.ts';
import { parseImageReference } from '../model/values/image-reference.ts';
import { checkValue } from './check.ts';
import type { Environment, Pairs, ServiceEntry, StackFile } from './document.ts';
import type { LookUp } from './interpolate.ts';
import { at, PathError } from './location.ts';
import { buildShape } from './schema.ts';

export interface Build {
  /** The name of the image, with a tag. */
  readonly image: string;
  /** The keys of the services that run it. */
  readonly services: readonly string[];
  /** An absolute path, or a URL. */
  readonly context: string;
  /** Relative to the context. */
  readonly dockerfile: string | undefined;
  readonly target: string | undefined;
  readonly args: Pairs;
  /** None: those of the nodes. */
  readonly platforms: readonly string[];
  readonly secrets: readonly BuildSecret[];
  readonly ssh: readonly string[];
}

type BuildSecret = { readonly id: string } & ({ readonly file: string } | { readonly value: string });

interface BuildEntry {
  readonly context: string;
  readonly dockerfile?: string;
  readonly target?: string;
  readonly args?: Environment;
  readonly platforms?: readonly string[];
  readonly secrets?: readonly (string | { readonly source: string; readonly target?: string })[];
  readonly ssh?: Environment;
}

/** `image`, or else `STACK/SERVICE` in the letters that a name may have. Empty: it has neither. */
export function imageOf(stack: string, key: string, { image = '', build }: ServiceEntry): string {
  if (image !== '' || build === undefined) return image;
  const words = (text: string) =>
    text
      .toLowerCase()
      .match(/[a-z0-9]+(_[a-z0-9]+)*/g)
      ?.join('-');
  return `${words(stack)}/${words(key)}`;
}

/** One for each image, in the order of the file. Errors: PathError. */
export function buildsOf(stack: string, file: StackFile, variables: LookUp): readonly Build[] {
  const nameOf = (key: string) => {
    const name = imageOf(stack, key, file.services[key] ?? {});
    return /:[^/]*$/.test(name) ? name : `${name}:latest`;
  };
  const builds = new Map<string, Build>();
  for (const [key, entry] of Object.entries(file.services)) {
    if (entry['build'] === undefined) continue;
    const image = nameOf(key);
    at(['services', key, 'image'], () => {
      if (parseImageReference(image).digest !== undefined)
        throw invalid('a build gets its own digest: remove this one');
    });
    const services = Object.keys(file.services).filter((other) => nameOf(other) === image);
    const path = ['services', key, 'build'];
    const build = { image, services, ...at(path, () => settings(entry['build'], file, variables)) };
    if (!sameSpec(builds.get(image) ?? build, build))
      throw new PathError(path, `: another service builds ${image} differently: give each its own image`);
    builds.set(image, build);
  }
  return [...builds.values()];
}

function settings(given: unknown, file: StackFile, variables: LookUp): Omit<Build, 'image' | 'services'> {
  const entry = checkValue(given, buildShape) as BuildEntry;
  const { context, dockerfile, target, platforms = [] } = entry;
  const wrong = platforms.find((platform) => !/^linux(\/[\w.]+){1,2}$/.test(platform));
  if (wrong !== undefined) throw new PathError(['platforms'], `: "${wrong}" is no platform like linux/arm64`);
  // An argument that is set nowhere keeps the default of the Dockerfile.
  const args = Object.entries(entry.args ?? {}).map(([name, value]) => [name, value ?? variables(name)]);
  const secrets = (entry.secrets ?? []).map((use) => {
    const { source, target: id = source } = typeof use === 'string' ? { source: use } : use;
    const { file: path, environment: name, content } = file.secrets[source] ?? {};
    if (path !== undefined) return { id, file: path };
    const value = name === undefined ? content : variables(name);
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
    args: Object.fromEntries(args.filter(([, value]) => value !== undefined)),
    ssh: Object.entries(entry.ssh ?? {}).map(([id, path]) => (path === null ? id : `${id}=${path}`)),
  };
}

/**
 * Secrets that only builds use stay on the user's machine. A service with `image`, deployed without
 * `--build`, is as in Docker's stacks: they create every secret.
 */
export function withoutBuildSecrets(file: StackFile, builds: boolean): StackFile {
  const services = Object.values(file.services);
  const ofBuilds = services
    .flatMap(({ build, image }) => (isRecord(build) && (builds || !image) ? asList(build['secrets']) : []))
    .map((use) => (isRecord(use) ? use['source'] : use));
  const ofTasks = services.flatMap(({ secrets = [] }) => secrets.map(({ source }) => source));
  const kept = Object.entries(file.secrets).filter(([key]) => !ofBuilds.includes(key) || ofTasks.includes(key));
  return { ...file, secrets: Object.fromEntries(kept) };
}
