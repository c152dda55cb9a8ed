import { resolve } from 'node:path';
import type { Command } from 'commander';
import { type ArchivedImage, readImages } from '../../client/images/archive.ts';
import { openArchive } from '../../client/images/archive-files.ts';
import { invalid } from '../../lib/errors.ts';
import type { Context } from '../context.ts';
import { manifestName, sendImage } from './send.ts';

interface Options {
  readonly input?: string;
  readonly name?: string;
  readonly quiet?: true;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('-i, --input <file>', 'Read the archive from a file instead of standard input')
    .option('--name <name>', 'Give the image this name instead of that in the archive')
    .option('-q, --quiet', 'Suppress progress output')
    .action((options: Options) => load(ctx, options));
}

async function load(ctx: Context, { input = '-', name: given, quiet }: Options): Promise<void> {
  if (input === '-' && ctx.terminal.isTTY)
    throw invalid('there is no archive to load: use "docker save IMAGE | tscluster image load", or --input FILE');
  if (given !== undefined) manifestName(given);
  await (await ctx.client()).images.checkPush();
  const source = input === '-' ? ctx.terminal.read(new AbortController().signal) : resolve(ctx.cwd, input);
  await using archive = await openArchive(source);
  for (const { image, name } of named(await readImages(archive), given)) {
    await sendImage(ctx, image, name, quiet === true);
    ctx.stdout.write(`Loaded image: ${name.repository}:${name.reference}\n`);
  }
}

/** Pairs each image with its name. All names are checked here, before the first image is pushed. */
function named(images: readonly ArchivedImage[], given: string | undefined) {
  const count = new Set(images.map(({ image }) => image.digest)).size;
  if (given !== undefined && count > 1)
    throw invalid(`--name is for one image, and the archive has ${count}: save each by itself`);
  return (given === undefined ? images : images.slice(0, 1)).map(({ image, name: own }) => {
    const name = given ?? own;
    if (name === undefined) throw invalid('an image in the archive has no name: save it by name, or add --name NAME');
    return { image, name: manifestName(name) };
  });
}
