import { open, rm } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { createRequest, generateKey } from '../../pki/certificate.ts';
import type { Context } from '../context.ts';
import { contextArchive } from '../docker-context.ts';
import { fileError } from '../read-data.ts';

interface Options {
  readonly readOnly?: true;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] NAME')
    .argument('<name>')
    .option(
      '--read-only',
      'Allow no changes, and hide secrets, keys and join tokens; configs, logs and environment variables stay visible',
    )
    .action((name: string, options: Options) => createAccess(ctx, name, options.readOnly === true));
}

async function createAccess(ctx: Context, name: string, readOnly: boolean): Promise<void> {
  const client = await ctx.client();
  const file = `${name}.tar`;
  const path = resolve(ctx.cwd, file);
  const archive = await open(path, 'wx', 0o600).catch((error) => {
    throw fileError(file, error);
  });
  let others: readonly string[];
  try {
    const key = generateKey();
    const body = { Name: name, ReadOnly: readOnly, SigningRequest: createRequest(key) };
    const { Hosts, CA: ca, Certificate: cert } = await client.access.create(body);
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
  ctx.stdout.write(`Anyone who has ${file} has access to this cluster${readOnly ? ', read-only' : ''}. On another machine:

    tscluster --context ./${file} service ls

Or with Docker's client:

    docker context import ${name} ${file}
    docker --context ${name} service ls

${also}End the access with: tscluster access rm ${name}
`);
}
