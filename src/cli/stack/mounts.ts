/** Asks the cluster and this machine about the paths that a stack binds, and settles each. */

import type { Client } from '../../client/index.ts';
import { ClusterError, invalid, isKind, messageOf } from '../../lib/errors.ts';
import { printableLines } from '../../lib/text.ts';
import type { NodePaths } from '../../model/messages/paths.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { StackPlan } from '../../stack/index.ts';
import {
  bindWarnings,
  developmentAdvice,
  filesWarnings,
  leftBehindWarnings,
  nestingProblems,
  ownerWarnings,
} from '../../stack/mounts/advice.ts';
import {
  type ClusterFacts,
  type Content,
  chooseByCluster,
  chooseByContent,
  mountsOfSpec,
} from '../../stack/mounts/choose.ts';
import { type Settled, withMounts } from '../../stack/mounts/replace.ts';
import { contains, isWritten, type MountSource, sourcesOf } from '../../stack/mounts/sources.ts';
import type { Context } from '../context.ts';
import { stackFilters } from './filters.ts';
import type { StackSource } from './plan.ts';
import { ProjectFiles } from './project-files.ts';

/** In base64 they must fit the one request in which the leader checks the stack. */
const stackBytesMax = 8 * 2 ** 20;

/** Warnings go to stderr, and obstacles to `loaded.refuse`. */
export async function settleMounts(ctx: Context, { stack, loaded, plan }: StackSource): Promise<StackPlan> {
  const sources = sourcesOf(stack, loaded);
  if (sources.length === 0) return plan;
  const cluster = await readCluster(await ctx.client(), { stack, loaded, plan }, sources);
  const files = new ProjectFiles(loaded, ctx.env);
  const settled = new Map<MountSource, Settled>();
  const contents = new Map<MountSource, Content>();
  const each = async (some: readonly MountSource[], act: (source: MountSource) => Promise<readonly string[]>) => {
    for (const source of some) {
      const warnings = await act(source).catch((error: unknown) =>
        loaded.refuse(refusalOf(source, error, contents.get(source))),
      );
      for (const warning of warnings ?? []) ctx.stderr.write(`${printableLines(about(source, warning))}\n`);
    }
  };
  await each(sources, async (source) => {
    const known = chooseByCluster(source, cluster, files.root);
    if (known !== undefined && known.kind !== 'files') {
      settled.set(source, { ...known, source });
      return known.kind === 'bind' ? bindWarnings(source, known, cluster) : [];
    }
    const content = await files.contentOf(source.path);
    contents.set(source, content);
    const choice = known ?? chooseByContent(source, content, cluster);
    settled.set(source, { ...choice, source });
    return choice.kind === 'volume' ? ownerWarnings(source, content) : [];
  });
  const volumes = sources.filter((source) => settled.get(source)?.kind === 'volume');
  // Such a folder is mounted only for what gets written below it.
  const hollow = sources.filter((source) => volumes.includes(source) || contents.get(source) === 'empty folder');
  await each(volumes, async (source) => {
    const [problem] = hollow.flatMap((outer) => nestingProblems(source, outer));
    if (problem !== undefined) throw invalid(problem);
    return sources.flatMap((outer) => (isWritten(outer) || !outer.isRelative ? [] : nestingProblems(source, outer)));
  });
  let bytes = 0;
  await each(sources, async (source) => {
    const one = settled.get(source);
    if (one?.kind !== 'files' || bytes > stackBytesMax) return [];
    const { archive, ...left } = await files.pack(
      source.path,
      volumes.map(({ path }) => path),
    );
    bytes += archive.length;
    if (bytes > stackBytesMax)
      throw invalid(
        `makes more than ${stackBytesMax / 2 ** 20} MiB travel with this stack: put files into the images with COPY`,
      );
    settled.set(source, { ...one, archive });
    return [...filesWarnings(source, contents.get(source) ?? 'folder'), ...leftBehindWarnings(source, left, sources)];
  });
  return withMounts(stack, plan, [...settled.values()]);
}

function about({ uses: [{ key, origin }] }: MountSource, text: string): string {
  return `${origin.place}: services.${key}.volumes: ${origin.source} ${text}`;
}

function refusalOf(source: MountSource, error: unknown, content: Content | undefined): ClusterError {
  const why = error instanceof ClusterError ? error.message : `cannot be read: ${messageOf(error)}`;
  const advice = content === 'tracked' || content === 'folder' ? developmentAdvice(source) : undefined;
  return invalid(about(source, advice === undefined ? why : `${why}\n    ${advice}`));
}

async function readCluster(
  client: Client,
  { stack, loaded, plan }: StackSource,
  sources: readonly MountSource[],
): Promise<ClusterFacts> {
  const mayBeVolume = sources.some(({ isRelative, path }) => isRelative || contains(loaded.directory, path));
  const [specs, nodes, volumes] = await Promise.all([
    stackSpecs(client, stack),
    findPaths(
      client,
      sources.map(({ path }) => path),
    ),
    mayBeVolume ? allVolumes(client) : [],
  ]);
  const mounted = specs.flatMap(mountsOfSpec).flatMap(({ Source }) => Source ?? []);
  const wanted = new Set(plan.services.map(({ spec }) => spec.Name));
  return {
    services: new Map(specs.map((spec) => [spec.Name, spec])),
    strays: specs.filter(({ Name }) => !wanted.has(Name)),
    volumes: new Set([...mounted, ...volumes.map(({ Name }) => Name)]),
    nodes,
  };
}

async function findPaths(client: Client, paths: readonly string[]): Promise<readonly NodePaths[]> {
  try {
    return await client.findPaths(paths);
  } catch (error) {
    if (!isTooOld(error)) throw error;
    const nodes = await client.nodes.list();
    return nodes.map(({ ID, Description }) => ({ Hostname: Description.Hostname ?? ID, State: 'outdated', Paths: [] }));
  }
}

export async function stackSpecs(client: Client, stack: string): Promise<readonly ServiceSpec[]> {
  return (await client.services.list(stackFilters(stack, undefined))).map(({ Spec }) => Spec);
}

export async function allVolumes(client: Client) {
  try {
    return (await client.volumes.list()).Volumes ?? [];
  } catch (error) {
    if (isTooOld(error)) return [];
    throw error;
  }
}

function isTooOld(error: unknown): boolean {
  return isKind(error, 'not_found') || isKind(error, 'unimplemented');
}
