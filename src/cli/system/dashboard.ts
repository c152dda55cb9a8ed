import type { Command } from 'commander';
import { formatAddress } from '../../client/index.ts';
import { readAssets } from '../../dashboard/assets.ts';
import { linkLifetimeMs } from '../../dashboard/guard.ts';
import { messageOf } from '../../lib/errors.ts';
import { realRandom } from '../../lib/real.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { uint } from '../options.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('-p, --port <port>', 'Port on 127.0.0.1 (default: any free one)', uint)
    .action(({ port = 0 }: { readonly port?: number }) => serve(ctx, port));
}

/** Serves the dashboard until Ctrl-C. */
async function serve(ctx: Context, port: number): Promise<void> {
  if (port > 65_535) throw new CliError('Error: --port must be between 0 and 65535');
  const client = await ctx.client();
  await client.nodes.list({ role: ['manager'] }); // fails at once where no manager answers
  const { Dashboard } = await import('../../dashboard/server.ts');
  const connect = () => client.fork();
  const dashboard = new Dashboard({ connect, clock: ctx.clock, random: realRandom, assets: await readAssets() });
  const stop = new AbortController();
  try {
    await dashboard.listen(port).catch((cause: unknown) => {
      throw new CliError(`Error: cannot listen on 127.0.0.1:${port}: ${messageOf(cause)}. Choose another --port.`);
    });
    const interrupted = new Promise<void>((resolve) => ctx.onInterrupt(resolve)).then(() => stop.abort());
    ctx.stdout.write(
      `The dashboard of ${formatAddress(client.address)} is at\n\n${invitation(ctx, dashboard.newLink())}`,
    );
    for await (const _line of ctx.terminal.read(stop.signal)) ctx.stdout.write(`  ${dashboard.newLink()}\n`);
    await interrupted;
  } finally {
    dashboard.close();
  }
}

function invitation({ env }: Context, link: string): string {
  const { port } = new URL(link);
  const [, , host] = env['SSH_CONNECTION']?.split(' ') ?? [];
  const tunnel =
    host === undefined ? '' : `On your own machine, first run: ssh -N -L ${port}:127.0.0.1:${port} ${host}\n`;
  return `  ${link}\n\n${tunnel}The link works once, within ${linkLifetimeMs / 1000} seconds. Enter prints a new one, Ctrl-C ends the dashboard.\n`;
}
