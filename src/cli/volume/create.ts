import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { collectLabel, labelMap } from '../options.ts';

interface Options {
  readonly driver: string;
  readonly label?: readonly string[];
  readonly opt?: readonly string[];
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] [VOLUME]')
    .argument('[name]')
    .option('-d, --driver <driver>', 'Volume driver', 'local')
    .option('--label <label>', 'Volume labels', collectLabel)
    .option('-o, --opt <option>', 'Driver options, e.g. type=nfs, device=:/srv, o=addr=nas,nfsvers=4', collectLabel)
    .action(async (name: string | undefined, { driver, label, opt }: Options) => {
      const body = { Name: name ?? '', Driver: driver, DriverOpts: labelMap(opt), Labels: labelMap(label) };
      const { Name } = await (await ctx.client()).volumes.create(body);
      ctx.stdout.write(`${Name}\n`);
    });
}
