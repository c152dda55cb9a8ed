import type { Command } from 'commander';
import { defined } from '../../lib/defined.ts';
import { invalid } from '../../lib/errors.ts';
import type { Context } from '../context.ts';
import { collectLabel, labelMap } from '../options.ts';
import { readData } from '../read-data.ts';
import { suggestUpdate } from './taken-name.ts';

interface Options {
  readonly driver?: string;
  readonly label?: string[];
  readonly templateDriver?: string;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] SECRET [file|-]')
    .argument('<name>')
    .argument('[file]')
    .option('-d, --driver <driver>', 'Not supported: the cluster stores every secret itself')
    .option('-l, --label <label>', 'Secret labels', collectLabel)
    .option('--template-driver <driver>', 'Template driver')
    .action((name: string, file: string | undefined, options: Options) => createSecret(ctx, name, file, options));
}

async function createSecret(ctx: Context, name: string, file: string | undefined, options: Options): Promise<void> {
  if (options.driver !== undefined && file !== undefined) {
    throw invalid('When using secret driver secret data must be empty');
  }
  if (options.driver === undefined && file === undefined) {
    throw invalid("secret data is missing: name a file, or '-' for standard input");
  }
  const data = file === undefined ? undefined : await readData(ctx, file, 'a secret');
  if (data?.length === 0) throw invalid(`the content of secret "${name}" is empty`);
  const { ID } = await (await ctx.client()).secrets
    .create({
      Name: name,
      Labels: labelMap(options.label),
      ...defined({ Data: data?.toString('base64') }),
      ...(options.driver === undefined ? {} : { Driver: { Name: options.driver } }),
      ...(options.templateDriver === undefined ? {} : { Templating: { Name: options.templateDriver } }),
    })
    .catch((error: unknown) => suggestUpdate(error, 'secret', name, file));
  ctx.stdout.write(`${ID}\n`);
}
