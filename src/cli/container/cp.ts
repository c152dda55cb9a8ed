import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { lstat, mkdtemp, rename, rm, stat, symlink } from 'node:fs/promises';
import { basename, dirname, join, posix, resolve } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { Command } from 'commander';
import type { Client } from '../../client/index.ts';
import { isKind } from '../../lib/errors.ts';
import { writeTo } from '../../lib/write-to.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { fileError } from '../read-data.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('CONTAINER:SOURCE DESTINATION|-\n       tscluster cp SOURCE|- CONTAINER:DESTINATION')
    .argument('<source>')
    .argument('<destination>')
    .action((source: string, destination: string) => copy(ctx, source, destination));
}

interface ContainerPath {
  readonly container: string;
  readonly path: string;
}

/** Undefined: a path on this machine. */
function inContainer(text: string): ContainerPath | undefined {
  const [, container, path] = /^([^:./][^:/]*):(.*)$/s.exec(text) ?? [];
  if (container === undefined || path === undefined) return undefined;
  return { container, path: posix.join('/', path) + (meansContents(path) ? '/.' : '') };
}

/** As in Docker, `folder/.` is what the folder contains. */
function meansContents(path: string): boolean {
  return path === '.' || path.endsWith('/.');
}

async function copy(ctx: Context, source: string, destination: string): Promise<void> {
  const [from, to] = [inContainer(source), inContainer(destination)];
  if ((from === undefined) === (to === undefined))
    throw new CliError('Error: exactly one of the two must be in a container: CONTAINER:PATH');
  const client = await ctx.client();
  if (from !== undefined)
    await download(ctx, client.containers.archive(from.container, from.path), { ...from, to: destination });
  else if (to !== undefined) await upload(ctx, client, { ...to, from: source });
}

async function download(
  ctx: Context,
  archive: AsyncIterable<Buffer>,
  { path, to }: { readonly path: string; readonly to: string },
): Promise<void> {
  if (to === '-') {
    for await (const chunk of archive) await writeTo(ctx.stdout, chunk);
    return;
  }
  const target = resolve(ctx.cwd, to);
  if (await isDirectory(target)) return unpack(target, archive);
  // Beside its destination, so that it can be renamed.
  const scratch = await mkdtemp(join(dirname(target), '.tscluster-cp-')).catch(failedAt(to));
  try {
    await unpack(scratch, archive);
    const copied = join(scratch, posix.basename(path));
    if (!(await isDirectory(copied))) checkFileName(to);
    await rename(copied, target).catch(failedAt(to));
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}

async function upload(
  ctx: Context,
  client: Client,
  { container, path, from }: ContainerPath & { readonly from: string },
) {
  const put = (directory: string, archive: Readable) => client.containers.putArchive(container, directory, archive);
  if (from === '-') return put(path, Readable.from(ctx.terminal.read(new AbortController().signal)));
  const source = resolve(ctx.cwd, from);
  await lstat(source).catch(failedAt(from));
  const [parent, name] = meansContents(from) ? [source, '.'] : [dirname(source), basename(source)];
  if (await client.containers.isDirectory(container, path).catch(orMissing))
    return pack(['-C', parent, '-cf', '-', '--', name], (archive) => put(path, archive));
  if (await isDirectory(source)) {
    const exec = { Env: [], User: '0:0', WorkingDir: '/', Privileged: false, Tty: false };
    const quiet = { AttachStdin: false, AttachStdout: true, AttachStderr: true };
    const id = await client.containers.createExec(container, { Cmd: ['mkdir', path], ...exec, ...quiet });
    await once((await client.containers.attachExec(id, { Tty: false })).resume(), 'end');
    return pack(['-C', source, '-cf', '-', '.'], (archive) => put(path, archive));
  }
  checkFileName(path);
  const scratch = await mkdtemp(join(ctx.env['TMPDIR'] ?? '/tmp', 'tscluster-cp-'));
  try {
    await symlink(source, join(scratch, posix.basename(path))); // its new name
    const args = ['-C', scratch, '-chf', '-', '--', posix.basename(path)];
    await pack(args, (archive) => put(posix.dirname(path), archive));
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}

/** A file must not take the name of the missing directory that it was meant to go into. */
function checkFileName(destination: string): void {
  if (/\/\.?$/.test(destination)) throw new CliError(`Error: no such directory: ${destination}`);
}

function failedAt(file: string): (error: unknown) => never {
  return (error) => {
    throw fileError(file, error);
  };
}

function orMissing(error: unknown): false {
  if (isKind(error, 'not_found')) return false;
  throw error;
}

async function isDirectory(path: string): Promise<boolean> {
  return stat(path).then(
    (found) => found.isDirectory(),
    () => false,
  );
}

/** Root's tar would otherwise create the container's setuid files on this machine. */
async function unpack(directory: string, archive: AsyncIterable<Buffer>): Promise<void> {
  const input = Readable.from(archive);
  await once(input, 'readable'); // after a refusal, tar would complain about an empty archive
  const args = ['-C', directory, '--no-same-owner', '--no-same-permissions', '-xf', '-'];
  const child = spawn('tar', args, { stdio: ['pipe', 'ignore', 'inherit'] });
  const ended = once(child, 'close') as Promise<[number]>;
  await pipeline(input, child.stdin);
  await check(ended);
}

async function pack(args: readonly string[], send: (archive: Readable) => Promise<void>): Promise<void> {
  const child = spawn('tar', args, { stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = once(child, 'close') as Promise<[number]>;
  await send(child.stdout);
  await check(ended);
}

async function check(ended: Promise<[number]>): Promise<void> {
  const [code] = await ended;
  if (code !== 0) throw new CliError(`Error: tar ended with ${code}`);
}
