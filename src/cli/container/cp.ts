import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { lstat, mkdtempDisposable, realpath, rename, stat } from 'node:fs/promises';
import { dirname, join, posix, resolve } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { Command } from 'commander';
import type { Client } from '../../client/index.ts';
import { isKind } from '../../lib/errors.ts';
import { toByteString } from '../../lib/tar.ts';
import { writeTo } from '../../lib/write-to.ts';
import { pack } from '../../node/copy/pack.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { fileError } from '../read-data.ts';

interface Options {
  readonly archive?: boolean;
  readonly followLink?: boolean;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] CONTAINER:SOURCE DESTINATION|-\n       tscluster cp [OPTIONS] SOURCE|- CONTAINER:DESTINATION')
    .argument('<source>')
    .argument('<destination>')
    .option('-a, --archive', "Give the files to the container's user (default: they keep their owner)")
    .option('-L, --follow-link', 'If SOURCE is a link, copy what it leads to')
    .action((source: string, destination: string, options: Options) => copy(ctx, source, destination, options));
}

interface ContainerPath {
  readonly container: string;
  readonly path: string;
}

/** Parses `CONTAINER:PATH`. Returns undefined for a path on this machine. */
function inContainer(text: string): ContainerPath | undefined {
  const [, container, path] = /^([^:./][^:/]*):(.*)$/s.exec(text) ?? [];
  if (container === undefined || path === undefined) return undefined;
  return { container, path: absolute('/', path) };
}

/**
 * Makes `path` absolute, and keeps a final `/.` or `/`. As in Docker, `folder/.` is what the folder
 * contains, and `link/` is where the link leads.
 */
function absolute(folder: string, path: string): string {
  const clean = posix.resolve(folder, path);
  if (clean === '/') return '/.';
  if (posix.basename(path) === '.') return `${clean}/.`;
  return path.endsWith('/') ? `${clean}/` : clean;
}

async function copy(ctx: Context, source: string, destination: string, options: Options): Promise<void> {
  const [from, to] = [inContainer(source), inContainer(destination)];
  if (from === undefined && to !== undefined) return upload(ctx, await ctx.client(), { ...to, from: source }, options);
  if (from === undefined || to !== undefined)
    throw new CliError('Error: exactly one of the two must be in a container: CONTAINER:PATH');
  const { containers } = await ctx.client();
  const { container } = from;
  const fetch = (path: string, to: string) => download(ctx, containers.archive(container, path), { path, to });
  const linked = options.followLink === true ? await containers.followLink(container, from.path) : from.path;
  if (linked === from.path) return fetch(linked, destination);
  // The copy has the name of the link.
  if (await containers.isDirectory(container, linked)) return fetch(`${from.path}/`, destination);
  const isIntoFolder = destination !== '-' && (await isDirectory(resolve(ctx.cwd, destination)));
  return fetch(linked, isIntoFolder ? join(destination, posix.basename(from.path)) : destination);
}

async function download(
  ctx: Context,
  archive: AsyncIterable<Buffer>,
  { path, to }: { readonly path: string; readonly to: string },
): Promise<void> {
  if (to === '-') {
    ctx.setOutputKind?.('data');
    for await (const chunk of archive) await writeTo(ctx.stdout, chunk);
    return;
  }
  const target = resolve(ctx.cwd, to);
  if (await isDirectory(target)) return unpack(target, archive);
  // Unpack beside the destination, so that a rename can put the copy in place.
  await using scratch = await mkdtempDisposable(join(dirname(target), '.tscluster-cp-')).catch(failedAt(to));
  await unpack(scratch.path, archive);
  const copied = join(scratch.path, posix.basename(path));
  if (!(await isDirectory(copied))) checkFileName(to);
  await rename(copied, target).catch(failedAt(to));
}

async function upload(
  ctx: Context,
  { containers }: Client,
  { container, path: given, from }: ContainerPath & { readonly from: string },
  options: Options,
) {
  const put = (folder: string, archive: Iterable<Buffer> | AsyncIterable<unknown>) =>
    containers.putArchive(container, folder, Readable.from(archive), options.archive);
  if (from === '-') return put(given, ctx.terminal.read(new AbortController().signal));
  const named = absolute(ctx.cwd, from);
  const source = options.followLink === true ? await realpath(named).catch(failedAt(from)) : named;
  const isFolder = (await lstat(source).catch(failedAt(from))).isDirectory();
  const path = await containers.followLink(container, given).catch(orMissing(given));
  const isIntoFolder = await containers.isDirectory(container, path).catch(orMissing(false));
  if (!isIntoFolder && !isFolder) checkFileName(path);
  const own = posix.resolve(path);
  const [folder, name] = isIntoFolder ? [path, posix.basename(named)] : [posix.dirname(own), posix.basename(own)];
  // A file that cannot be read ends the archive. Its error says more than the node's answer.
  let failure: unknown;
  function* archive() {
    try {
      yield* pack(toByteString(source), toByteString(name));
    } catch (error) {
      failure = error;
    }
  }
  await put(folder, archive()).finally(() => (failure === undefined ? undefined : Promise.reject(failure)));
}

/**
 * Refuses a destination that ends like a directory. A file must not take the name of the missing
 * directory that it was meant to go into.
 */
function checkFileName(destination: string): void {
  if (/\/\.?$/.test(destination)) throw new CliError(`Error: no such directory: ${destination}`);
}

function failedAt(file: string): (error: unknown) => never {
  return (error) => {
    throw fileError(file, error);
  };
}

function orMissing<T>(value: T): (error: unknown) => T {
  return (error) => {
    if (isKind(error, 'not_found')) return value;
    throw error;
  };
}

async function isDirectory(path: string): Promise<boolean> {
  return stat(path).then(
    (found) => found.isDirectory(),
    () => false,
  );
}

/**
 * Unpacks an archive without its owners and permissions. Root's tar would otherwise create the
 * container's setuid files on this machine.
 */
async function unpack(directory: string, archive: AsyncIterable<Buffer>): Promise<void> {
  const input = Readable.from(archive);
  await once(input, 'readable'); // after a refusal, tar would complain about an empty archive
  const args = ['-C', directory, '--no-same-owner', '--no-same-permissions', '-xf', '-'];
  const child = spawn('tar', args, { stdio: ['pipe', 'ignore', 'inherit'] });
  const ended = once(child, 'close') as Promise<[number]>;
  await pipeline(input, child.stdin);
  const [code] = await ended;
  if (code !== 0) throw new CliError(`Error: tar ended with ${code}`);
}
