import { ClusterError, invalid } from '../lib/errors.ts';
import { isRecord } from '../lib/record.ts';
import { checkFile } from './check.ts';
import type { Data, StackFile } from './document.ts';
import { changeTexts, interpolate, type Variables } from './interpolate.ts';
import { locatedError, PathError } from './location.ts';
import type { MergePart } from './merge.ts';
import { normalize, type PathResolver } from './normalize.ts';
import { type ParsedYaml, parseYaml } from './yaml.ts';

export interface Source {
  /** As the user named it, for messages. */
  readonly name: string;
  readonly text: string;
}

/** Other files whose content belongs to this one. */
export interface Include {
  readonly path: readonly string[];
  readonly project_directory?: string;
  readonly env_file?: readonly string[];
}

export interface ParsedSource extends MergePart {
  readonly name: string;
  readonly file: StackFile;
  readonly includes: readonly Include[];
  /** Keys that are accepted but have no effect. */
  readonly ignored: readonly string[];
  readonly warnings: readonly string[];
  readonly locate: ParsedYaml['locate'];
}

const sourceCharsMax = 4 * 1024 * 1024;

/** One source: YAML → interpolated → checked → long forms. */
export function parseSource(source: Source, variables: Variables | undefined, paths: PathResolver): ParsedSource {
  const { name, text } = source;
  if (text.length > sourceCharsMax)
    throw invalid(`${name}: a stack file may have at most ${sourceCharsMax} characters`);
  let yaml: ParsedYaml | undefined;
  try {
    yaml = parseYaml(text);
    const raw = variables === undefined ? yaml.data : interpolateSections(yaml.data, variables);
    const { data, ignored } = checkFile(raw, { raw: variables === undefined });
    const { cleared, warnings, locate } = yaml;
    return {
      name,
      file: normalize(data, paths),
      cleared,
      includes: includesOf(data, paths),
      ignored,
      warnings,
      locate,
    };
  } catch (error) {
    if (error instanceof PathError && yaml !== undefined) throw locatedError(error, name, yaml.locate(error.path).line);
    throw error instanceof ClusterError
      ? new ClusterError(error.kind, `${name}: ${error.message}`, { cause: error })
      : error;
  }
}

/** Top-level `x-…` sections are not interpolated. */
function interpolateSections(data: Data, variables: Variables): Data {
  const own = Object.entries(data).filter(([key]) => !key.startsWith('x-'));
  return Object.fromEntries(
    own.map(([key, value]) => [key, changeTexts(value, [key], (text, path) => interpolate(text, variables, path))]),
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
