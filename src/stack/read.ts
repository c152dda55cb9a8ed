/** The only part of this folder that touches files. */
import { readFile } from 'node:fs/promises';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { ClusterError, invalid, messageOf } from '../lib/errors.ts';
import { convertStack, type StackPlan } from './convert.ts';
import type { Environment, ServiceEntry, StackFile } from './document.ts';
import { parseDotenv, parse as parseEnvironment } from './env-lines.ts';
import type { Variables } from './interpolate.ts';
import { locatedError, PathError } from './location.ts';
import { mergeFiles, mergeService, without } from './merge.ts';
import { scopedName } from './names.ts';
import { type ParsedSource, parseSource } from './parse.ts';
import { ignoredDependsOn, stackWarnings } from './warnings.ts';

export interface ReadRequest {
  /** Paths, or `-` for standard input. */
  readonly files: readonly string[];
  readonly cwd: string;
  readonly environment: Variables;
  readStdin(): Promise<Uint8Array>;
  /** Does not replace variables. */
  readonly skipInterpolation?: boolean;
}

export interface LoadedStack {
  readonly file: StackFile;
  readonly warnings: readonly string[];
  /** Variables from the environment and from `.env`. The environment wins. */
  readonly environment: Variables;
  /** Adds the file and the line to an error. */
  located(error: unknown): unknown;
}

export async function loadStack(request: ReadRequest): Promise<LoadedStack> {
  const [first] = request.files;
  if (first === undefined) throw invalid('Please specify a Compose file (with --compose-file)');
  const directory = first === '-' ? request.cwd : dirname(resolve(request.cwd, first));
  const environment = await withDotenv([join(directory, '.env')], request.environment);
  const reader = new Reader(request);
  const parts = await reader.project({ files: request.files, directory, environment, trail: [] });
  const located = (error: unknown) => locate(parts, error);
  const merged = mergeFiles(parts);
  try {
    const file =
      request.skipInterpolation === true
        ? merged
        : await settled(merged, { variables: environment, shell: request.environment });
    const ignored = [...new Set(parts.flatMap((part) => part.ignored)), ...ignoredDependsOn(file)].sort();
    return {
      file,
      warnings: [
        ...(ignored.length > 0 ? [`Ignoring unsupported options: ${ignored.join(', ')}`] : []),
        ...parts.flatMap((part) => part.warnings),
        ...stackWarnings(file),
      ],
      environment,
      located,
    };
  } catch (error) {
    throw located(error);
  }
}

/** Loads the files that the stack refers to, and converts the stack to API requests. */
export async function planStack(stack: string, { file, environment, located }: LoadedStack): Promise<StackPlan> {
  const contents = new Map<string, Uint8Array>();
  for (const entry of [...Object.values(file.secrets), ...Object.values(file.configs)]) {
    if (entry.file !== undefined && entry.external !== true)
      contents.set(entry.file, await readBytes(entry.file, entry.file));
  }
  try {
    return convertStack({ stack, file, contents, environment });
  } catch (error) {
    throw located(error);
  }
}

/** Adds the file and line to an error about an object that the managers refuse. */
export function locatedRefusal(stack: string, { file, located }: LoadedStack, error: unknown): unknown {
  const refusal = /^failed to (?:create|update) (service|network|secret|config) (.+?): (.*)$/s.exec(messageOf(error));
  if (refusal === null) return error;
  const [, kind, name, reason] = refusal;
  const section = `${kind as 'service' | 'network' | 'secret' | 'config'}s` as const;
  const key = Object.keys(file[section]).find(
    (each) => name === scopedName(stack, each, section === 'services' ? undefined : file[section][each]),
  );
  return key === undefined ? error : located(new PathError([section, key], `: ${reason}`, error));
}

/** Files that are read with one directory and one set of variables. */
interface Project {
  readonly files: readonly string[];
  readonly directory: string;
  readonly environment: Variables;
  /** The files that include this one. */
  readonly trail: readonly string[];
}

class Reader {
  readonly #request: ReadRequest;

  constructor(request: ReadRequest) {
    this.#request = request;
  }

  /** The files in order. Included files come before the file that includes them. */
  async project(project: Project): Promise<ParsedSource[]> {
    const parts: ParsedSource[] = [];
    for (const name of project.files) {
      const part = await this.#parse(name, project);
      for (const include of part.includes) {
        const [first = ''] = include.path;
        const path = resolve(project.directory, first);
        if (project.trail.includes(path)) throw invalid(`${part.name}: ${first} includes itself`);
        const directory = include.project_directory ?? dirname(path);
        const environment = await withDotenv(include.env_file ?? [join(directory, '.env')], project.environment);
        const trail = [...project.trail, path];
        parts.push(...(await this.project({ files: include.path, directory, environment, trail })));
      }
      parts.push(await this.#extended(part, project));
    }
    return parts;
  }

  async #parse(name: string, { directory, environment }: Project): Promise<ParsedSource> {
    const { cwd, readStdin, skipInterpolation } = this.#request;
    const bytes = name === '-' ? await readStdin() : await readBytes(resolve(cwd, name), name);
    const home = this.#request.environment['HOME'] ?? '/root';
    const paths = (path: string) => {
      if (path === '~' || path.startsWith('~/')) return resolve(home, path.slice(2));
      return isAbsolute(path) || /^[A-Za-z]:[\\/]/.test(path) ? path : resolve(directory, path);
    };
    const source = { name: name === '-' ? 'standard input' : name, text: decode(bytes) };
    return parseSource(source, skipInterpolation === true ? undefined : environment, paths);
  }

  /** Resolves `extends`. */
  async #extended(part: ParsedSource, project: Project): Promise<ParsedSource> {
    const services: Record<string, ServiceEntry> = {};
    for (const name of Object.keys(part.file.services))
      services[name] = await this.#service(part, name, { project, trail: [] });
    return { ...part, file: { ...part.file, services } };
  }

  async #service(
    part: ParsedSource,
    name: string,
    { project, trail }: { readonly project: Project; readonly trail: readonly string[] },
  ): Promise<ServiceEntry> {
    const id = `${name} of ${part.name}`;
    const entry = Object.hasOwn(part.file.services, name) ? part.file.services[name] : undefined;
    if (entry === undefined) throw invalid(`a service extends ${id}, which does not exist`);
    if (trail.includes(id)) throw invalid(`the service ${id} extends itself`);
    const { extends: parent, ...own } = entry;
    if (parent === undefined) return entry;
    const { file } = parent;
    const from = file === undefined ? part : await this.#parse(file, { ...project, directory: dirname(file) });
    const base = await this.#service(from, parent.service, { project, trail: [...trail, id] });
    const cleared = part.cleared.filter((path) => path[0] === 'services' && path[1] === name);
    return mergeService(
      without(
        base,
        cleared.map((path) => path.slice(2)),
      ),
      own,
    );
  }
}

/** Drops services of inactive profiles and resolves environment variables. */
async function settled(file: StackFile, values: Values): Promise<StackFile> {
  const active = new Set((values.variables['COMPOSE_PROFILES'] ?? '').split(','));
  const services: Record<string, ServiceEntry> = {};
  for (const [name, { profiles = [], env_file: files = [], ...entry }] of Object.entries(file.services)) {
    if (profiles.length > 0 && !active.has('*') && !profiles.some((profile) => active.has(profile))) continue;
    const environment: Record<string, string | null> = {};
    for (const each of files) {
      const { path, required } = typeof each === 'string' ? { path: each, required: true } : each;
      const bytes = await readBytes(path, path, required);
      const given = valuesOf(parseEnvironment(decode(bytes), path), values);
      // A name without a value is ignored in these files.
      for (const [key, value] of Object.entries(given)) if (value !== null) environment[key] = value;
    }
    Object.assign(environment, valuesOf(entry.environment ?? {}, values));
    services[name] = Object.keys(environment).length === 0 ? entry : { ...entry, environment };
  }
  return { ...file, services };
}

interface Values {
  readonly variables: Variables;
  /** The process environment, without `.env`. */
  readonly shell: Variables;
}

/**
 * A name without a value gets the value of the variable. An empty value does too, like in Docker's
 * stacks, but not from `.env`.
 */
function valuesOf(environment: Environment, { variables, shell }: Values): Environment {
  const valueOf = (name: string, value: string | null) =>
    value === null ? (variables[name] ?? null) : value || (shell[name] ?? value);
  return Object.fromEntries(Object.entries(environment).map(([name, value]) => [name, valueOf(name, value)]));
}

async function withDotenv(files: readonly string[], environment: Variables): Promise<Variables> {
  let variables: Variables = environment;
  for (const path of files) {
    const bytes = await readBytes(path, path, false);
    variables = { ...variables, ...parseDotenv(decode(bytes), variables), ...environment };
  }
  return variables;
}

/** Finds the last file that contains the longest part of the error's path. */
function locate(parts: readonly ParsedSource[], error: unknown): unknown {
  if (!(error instanceof PathError)) return error;
  const [best] = parts
    .toReversed()
    .map((part) => ({ name: part.name, ...part.locate(error.path) }))
    .toSorted((a, b) => b.depth - a.depth);
  return best === undefined ? error : locatedError(error, best.name, best.line);
}

function decode(bytes: Uint8Array): string {
  const [first, second] = bytes;
  const encoding =
    first === 0xff && second === 0xfe ? 'utf-16le' : first === 0xfe && second === 0xff ? 'utf-16be' : 'utf-8';
  return new TextDecoder(encoding).decode(bytes);
}

async function readBytes(path: string, shown: string, required = true): Promise<Uint8Array> {
  try {
    return await readFile(path);
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? String(error.code) : '';
    if (code === 'ENOENT' && !required) return new Uint8Array();
    const reason =
      { ENOENT: 'no such file or directory', EACCES: 'permission denied', EISDIR: 'is a directory' }[code] ?? code;
    throw new ClusterError('invalid', `open ${shown}: ${reason}`, { cause: error });
  }
}
