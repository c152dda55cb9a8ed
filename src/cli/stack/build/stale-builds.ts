/** `stack diff` builds nothing, so it asks git whether a build would bring other code. */
import { isAbsolute, relative, resolve } from 'node:path';
import { isRecord } from '../../../lib/record.ts';
import { imageIn, tagOf } from '../../../model/releases/image-pin.ts';
import type { Context } from '../../context.ts';
import { inBatches } from '../deploy/batches.ts';
import type { StackSource } from '../deploy/plan.ts';
import type { Entry } from '../deploy/summary.ts';
import { readRules } from './context.ts';
import { isIgnored } from './dockerignore.ts';
import { hashOf, listChangedFiles, readCommit } from './git.ts';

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
export function markStaleBuilds(
  ctx: Context,
  source: StackSource,
  entries: readonly Entry[],
): Promise<readonly Entry[]> {
  return inBatches(entries, async (entry): Promise<Entry> => {
    const keepsCommit = entry.Commit === undefined && (entry.Action === 'unchanged' || entry.Action === 'changed');
    const sources = entry.Kind === 'service' && keepsCommit ? findSources(source, entry.Name) : undefined;
    const New = sources && (await readCommit(sources.context, ctx.env));
    if (sources === undefined || New === undefined) return entry;
    const history = await (await ctx.client()).services.history(entry.Name);
    const Old = (history.find(({ StillRuns }) => StillRuns) ?? history[0])?.Commit;
    if (Old === undefined || hashOf(Old) === hashOf(New)) return entry;
    const changed = await listChangedFiles(sources.context, [Old, New], ctx.env);
    if (changed !== undefined && !(await readsAny(sources, changed))) return entry;
    const why = changed === undefined ? 'this checkout lacks the commit that runs' : 'the files of its build differ';
    const Note = `${entry.Note === undefined ? '' : `${entry.Note}; `}${why}: deploy with --build`;
    return { ...entry, Action: 'changed', Commit: { Old, New }, Note };
  });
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
