import { ClusterError } from '../lib/errors.ts';
import { isRecord } from '../lib/record.ts';
import { likelyCause } from '../lib/yaml.ts';
import { Budget } from './budget.ts';
import { checkFile } from './check.ts';
import type { Data, StackFile } from './document.ts';
import { changeTexts, interpolate, type LookUp, lookUpIn, type Variables } from './interpolate.ts';
import { locatedError, type Path, PathError, type Unset } from './location.ts';
import type { MergePart } from './merge.ts';
import { normalize, type PathResolver } from './normalize.ts';
import { type ParsedYaml, parseYaml } from './yaml.ts';

export interface Source {
  /** As the user named it, for messages. */
  readonly name: string;
  readonly text: string;
  /** Shared by the files of a stack. */
  readonly budget?: Budget;
}

/** Other files whose content belongs to this one. */
export interface Include {
  readonly path: readonly string[];
  readonly project_directory?: string;
  readonly env_file?: readonly string[];
}

export interface ParsedSource extends MergePart {
  readonly name: string;
  /** Where its relative paths begin. */
  readonly directory: string;
  readonly file: StackFile;
  readonly includes: readonly Include[];
  /** Keys that are accepted but have no effect. */
  readonly ignored: readonly string[];
  readonly warnings: readonly string[];
  readonly unset: readonly Unset[];
  readonly locate: ParsedYaml['locate'];
}

/** One source: YAML → interpolated → checked → long forms. */
export function parseSource(
  source: Source,
  variables: Variables | LookUp | undefined,
  paths: PathResolver,
): ParsedSource {
  const { name, text, budget = new Budget() } = source;
  const unset: Unset[] = [];
  let yaml: ParsedYaml | undefined;
  try {
    yaml = parseYaml(text);
    budget.spend(Math.max(text.length, yaml.size));
    const raw =
      variables === undefined ? yaml.data : interpolateSections(yaml.data, lookUpIn(variables), { budget, unset });
    const { data, ignored } = checkFile(raw, { raw: variables === undefined });
    const { cleared, warnings, locate } = yaml;
    return {
      name,
      directory: paths('.'),
      file: normalize(data, paths, budget),
      cleared,
      includes: includesOf(data, paths),
      ignored,
      warnings: [...warnings, ...unsetWarnings(unset, (path) => `${name}:${locate(path).line}`)],
      unset,
      locate,
    };
  } catch (error) {
    if (!(error instanceof ClusterError)) throw error;
    const message =
      error instanceof PathError && yaml !== undefined
        ? locatedError(error, { name, line: yaml.locate(error.path).line, unset }).message
        : `${name}: ${error.message}`;
    throw new ClusterError(error.kind, message + likelyCause(text), { cause: error });
  }
}

/** Top-level `x-…` sections are not interpolated. */
function interpolateSections(
  data: Data,
  variables: LookUp,
  { budget, unset }: { budget: Budget; unset: Unset[] },
): Data {
  const lookUp: LookUp = (name) => {
    const value = variables(name);
    budget.spend(value?.length ?? 0);
    return value;
  };
  const change = (text: string, path: Path) => interpolate(text, lookUp, path, (name) => unset.push({ name, path }));
  const own = Object.entries(data).filter(([key]) => !key.startsWith('x-'));
  return Object.fromEntries(own.map(([key, value]) => [key, changeTexts(value, [key], change)]));
}

/** Names each variable once, where it is first used. */
function unsetWarnings(unset: readonly Unset[], where: (path: Path) => string): string[] {
  const first = new Map<string, Path>();
  for (const { name, path } of unset) if (!first.has(name)) first.set(name, path);
  return [...first].map(
    ([name, path]) =>
      `${where(path)}: the variable ${name} is not set, so it is empty: set it, or write $$ for a plain $`,
  );
}

function includesOf(data: Data, paths: PathResolver): Include[] {
  const resolved = (value: unknown) => (Array.isArray(value) ? value : [value]).map((path) => paths(String(path)));
  return ((data['include'] ?? []) as readonly unknown[]).map((entry) => {
    if (!isRecord(entry)) return { path: resolved(entry) };
    const { path, project_directory: directory, env_file: env } = entry;
    return {
      path: resolved(path),
      ...(directory === undefined ? {} : { project_directory: paths(String(directory)) }),
      ...(env === undefined ? {} : { env_file: resolved(env) }),
    };
  });
}
