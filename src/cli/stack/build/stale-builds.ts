/** `stack diff` builds nothing, so it asks git whether a build would bring other code. */
import { isAbsolute, relative, resolve } from 'node:path';
import { isRecord } from '../../../lib/record.ts';
import { imageIn, tagOf } from '../../../model/releases/image-pin.ts';
import type { Context } from '../../context.ts';
import { inBatches } from '../deploy/batches.ts';
import type { StackSource } from '../deploy/plan.ts';
import type { Entry } from '../deploy/summary.ts';
import { readHistories } from './concurrent-changes.ts';
import { readRules } from './context.ts';
import { isIgnored } from './dockerignore.ts';
import { listChangedFiles, readCommit } from './git.ts';

/** Where a build reads its files. All paths are absolute. */
interface Sources {
  readonly context: string;
  readonly dockerfile: string;
  readonly otherContexts: readonly string[];
}

/**
 * Marks each service as changed that runs another commit than the checkout's, unless the files of
 * its build are the same in both.
 */
export async function markStaleBuilds(
  ctx: Context,
  source: StackSource,
  entries: readonly Entry[],
): Promise<readonly Entry[]> {
  if (!Object.values(source.loaded.file.services).some((service) => service['build'] !== undefined)) return entries;
  const running = [...(await readHistories(ctx, source.stack)).values()].flatMap((history) => history[0] ?? []);
  return inBatches(entries, async (entry): Promise<Entry> => {
    const own = running.find(({ Spec }) => entry.Kind === 'service' && Spec.Name === entry.Name);
    const sources = own && findSources(source, entry.Name);
    if (own?.Commit === undefined || sources === undefined || entry.Commit !== undefined) return entry;
    const New = await readCommit(sources.context, ctx.env);
    if (New === undefined) return entry;
    // A deploy does not write an unchanged job, so only the image's other services know of a
    // rebuild.
    const alike = running.filter(({ Spec }) => imageIn(Spec) === imageIn(own.Spec));
    const commits = new Set([own.Commit, ...alike.flatMap(({ RebuiltFrom }) => RebuiltFrom ?? [])]);
    const why = await findDifference(ctx, sources, commits, New);
    if (why === undefined) return entry;
    const Note = `${entry.Note === undefined ? '' : `${entry.Note}; `}${why}: deploy with --build`;
    return { ...entry, Action: 'changed', Commit: { Old: own.Commit, New }, Note };
  });
}

/** Says why `wanted` may give another image than the `commits` that have given the running one. */
async function findDifference(
  ctx: Context,
  sources: Sources,
  commits: ReadonlySet<string>,
  wanted: string,
): Promise<string | undefined> {
  let why = 'this checkout lacks the commit that runs';
  for (const commit of commits) {
    const changed = await listChangedFiles(sources.context, [commit, wanted], ctx.env);
    if (changed === undefined) continue;
    if (!(await readsAny(sources, changed))) return undefined;
    why = 'the files of its build differ';
  }
  return why;
}

/**
 * Finds the folders from which the service's image is built, perhaps under another service's key.
 * `planBuilds` would not do: it demands the build's secrets, which a diff does not need.
 */
function findSources({ plan, loaded }: StackSource, name: string): Sources | undefined {
  const tags = new Map(plan.services.map(({ spec }) => [spec.Name, tagOf(imageIn(spec))]));
  const build = plan.services
    .filter(({ spec }) => tags.get(spec.Name) === tags.get(name))
    .map(({ key }) => loaded.file.services[key]?.['build'])
    .find(isRecord);
  const { context, dockerfile, additional_contexts: others } = build ?? {};
  if (!isFolder(context)) return undefined;
  return {
    context,
    dockerfile: resolve(context, typeof dockerfile === 'string' ? dockerfile : 'Dockerfile'),
    otherContexts: isRecord(others) ? Object.values(others).filter(isFolder) : [],
  };
}

/** Whether a context is a folder on this machine, and no URL. */
function isFolder(context: unknown): context is string {
  return typeof context === 'string' && isAbsolute(context);
}

/** Whether the builder gets one of these files. */
async function readsAny({ context, dockerfile, otherContexts }: Sources, files: readonly string[]): Promise<boolean> {
  for (const folder of [context, ...otherContexts]) {
    const own = folder === context ? [`${dockerfile}.dockerignore`] : [];
    const { path, rules } = await readRules(folder, [...own, '.dockerignore']);
    const isSent = (inside: string): boolean => !inside.startsWith('../') && !isIgnored(rules, inside);
    if (files.some((file) => file === dockerfile || file === path || isSent(relative(folder, file)))) return true;
  }
  return false;
}
