import { open, rm } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { createRequest, generateKey } from '../../pki/certificate.ts';
import type { Context } from '../context.ts';
import { contextArchive } from '../endpoint/docker-context.ts';
import { CliError } from '../failure.ts';
import { collect } from '../options.ts';
import { printWarnings } from '../output/warnings.ts';
import { fileError } from '../read-data.ts';

interface Options {
  readonly readOnly?: true;
  readonly stack?: readonly string[];
  readonly allow?: readonly string[];
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] NAME')
    .argument('<name>')
    .option(
      '--allow <grant>',
      'Let those stacks use a domain, port, network, secret, route-secret, config, volume, bind, hostname or image (KIND=VALUE). Devices are granted by the --allow of a daemon, and visitors by the allow of a route',
      collect,
    )
    .option(
      '--read-only',
      'Allow no changes, and hide secrets, keys, join tokens, the values of variables and the arguments of commands; configs and logs stay visible',
    )
    .option('--stack <name>', 'Limit it to this stack, or to those that match ("pr-*")', collect)
    .action((name: string, options: Options) => createAccess(ctx, name, options));
}

async function createAccess(ctx: Context, name: string, { readOnly, stack, allow = [] }: Options): Promise<void> {
  if (stack === undefined && allow.length > 0) throw new CliError('Error: --allow needs --stack');
  if (stack !== undefined && readOnly) throw new CliError('Error: give either --stack or --read-only');
  const client = await ctx.client();
  const file = `${name}.tar`;
  const path = resolve(ctx.cwd, file);
  const archive = await open(path, 'wx', 0o600).catch((error) => {
    throw fileError(file, error);
  });
  let others: readonly string[];
  try {
    const key = generateKey();
    const body = { Name: name, SigningRequest: createRequest(key) };
    const created = await (stack === undefined
      ? client.access.create({ ...body, ReadOnly: readOnly === true })
      : client.access.createLimited({ ...body, Stacks: stack, Allow: allow }));
    const { Hosts, CA: ca, Certificate: cert } = created;
    printWarnings(ctx, created);
    others = Hosts.slice(1);
    await archive.writeFile(contextArchive(name, Hosts.join(','), { ca, cert, key }));
  } catch (error) {
    await rm(path);
    throw error;
  } finally {
    await archive.close();
  }
  const also =
    others.length === 0
      ? ''
      : `The file also opens ${others.join(' and ')}. Unlike Docker's client, tscluster goes there if the first manager fails.\n`;
  const scope = readOnly ? 'read-only' : stack && `limited to ${stack.join(' and ')}`;
  const rights =
    scope === undefined
      ? 'full access to this cluster, and so is root on every node'
      : `access to this cluster, ${scope}`;
  ctx.stdout.write(`Anyone who has ${file} has ${rights}. Keep it outside your projects. On another machine:

    tscluster --context ./${file} service ls

Or with Docker's client:

    docker context import ${name} ${file}
    docker --context ${name} service ls

${also}End the access with: tscluster access rm ${name}
`);
}
