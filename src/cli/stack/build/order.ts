/** The runs of the builder that a stack needs, in their order. */
import { readFile } from 'node:fs/promises';
import { isAbsolute, resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { basesOf } from '../../../stack/build-bases.ts';
import type { Build } from '../../../stack/index.ts';

export interface BuildRun {
  /** The build to run. Its tags include the names of all builds in `makes`. */
  readonly build: Build;
  readonly platform: string;
  readonly makes: readonly Build[];
}

/**
 * Orders the runs of the builder. An image comes after the images that it is built on. One platform
 * is finished before the next begins, because on the user's machine a name means the image that was
 * built last.
 */
export async function orderBuilds(platforms: ReadonlyMap<Build, readonly string[]>): Promise<readonly BuildRun[]> {
  const builds = [...platforms.keys()];
  const bases = new Map<Build, readonly Build[]>();
  for (const build of builds) bases.set(build, basesOf(build, await dockerfileOf(build), builds));
  const seen = new Set<string>();
  const runsFor = (build: Build, platform: string): readonly BuildRun[] => {
    if (seen.has(`${build.image} ${platform}`)) return [];
    const makes = builds.filter((other) => sameRecipe(build, other));
    for (const { image } of makes) seen.add(`${image} ${platform}`);
    const own = bases.get(build) ?? [];
    const before = own.flatMap((base) =>
      runsFor(base, base.platforms.includes(platform) ? platform : (base.platforms[0] ?? platform)),
    );
    // A pull would replace the base that was just built with the registry's older image.
    const options = build.options.filter(([flag]) => flag !== 'pull' || own.length === 0);
    const tags = makes.flatMap((one) => [one.image, ...one.tags]);
    return [...before, { build: { ...build, options, tags }, platform, makes }];
  };
  return [...new Set([...platforms.values()].flat())]
    .sort()
    .flatMap((platform) =>
      builds.filter((build) => platforms.get(build)?.includes(platform)).flatMap((build) => runsFor(build, platform)),
    );
}

function sameRecipe(one: Build, other: Build): boolean {
  const { image, services, tags, platforms } = other;
  return isDeepStrictEqual({ ...one, image, services, tags, platforms }, other);
}

/**
 * Reads a build's Dockerfile. Returns an empty text for a remote context, and for a missing file,
 * which the builder reports.
 */
async function dockerfileOf({ context, dockerfile, dockerfileText }: Build): Promise<string> {
  if (dockerfileText !== undefined || !isAbsolute(context)) return dockerfileText ?? '';
  const names = dockerfile ? [dockerfile] : ['Containerfile', 'Dockerfile', 'dockerfile'];
  const texts = await Promise.all(names.map((name) => readFile(resolve(context, name), 'utf8').catch(() => '')));
  return texts.join('\n');
}
