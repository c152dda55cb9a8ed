import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('CONTAINER [PRIVATE_PORT[/PROTO]]')
    .argument('<container>')
    .argument('[port]')
    .action((name: string, port: string | undefined) => showPorts(ctx, name, port));
}

async function showPorts(ctx: Context, name: string, port: string | undefined): Promise<void> {
  const { NetworkSettings } = await (await ctx.client()).containers.inspect(name);
  const wanted = port === undefined || port.includes('/') ? port : `${port}/tcp`;
  const ports = Object.entries(NetworkSettings.Ports).filter(([key]) => wanted === undefined || key === wanted);
  if (ports.length === 0 && port !== undefined) {
    throw new CliError(`Error: No public port '${port}' published for ${name}`);
  }
  for (const [key, bindings] of ports) {
    for (const { HostIp, HostPort } of bindings ?? []) {
      const address = `${HostIp.includes(':') ? `[${HostIp}]` : HostIp}:${HostPort}`;
      ctx.stdout.write(`${wanted === undefined ? `${key} -> ` : ''}${address}\n`);
    }
  }
}
