import { createServer, type Socket } from 'node:net';
import type { Command } from 'commander';
import type { Client } from '../../client/index.ts';
import type { Context } from '../context.ts';
import { describeError } from '../describe-error.ts';
import { CliError } from '../failure.ts';

/** The forwarded ports accept local connections only. */
const host = '127.0.0.1';

export function define(command: Command, ctx: Context): void {
  command
    .usage('CONTAINER [LOCAL_PORT:]PORT...')
    .argument('<container>')
    .argument('<ports...>')
    .action((container: string, ports: string[]) => forward(ctx, container, ports.map(parsePorts)));
}

interface Ports {
  /** The port on this machine. 0 means any free port. */
  readonly local: number;
  readonly remote: number;
}

function parsePorts(text: string): Ports {
  const [, local, remote = ''] = /^(?:(\d{0,5}):)?(\d{1,5})$/.exec(text) ?? [];
  const ports = { local: Number(local ?? remote), remote: Number(remote) };
  if (ports.remote < 1 || Math.max(ports.local, ports.remote) > 65_535)
    throw new CliError(`Error: invalid port "${text}": expected PORT or LOCAL_PORT:PORT`);
  return ports;
}

/** Forwards the local ports to the container until Ctrl-C. */
async function forward(ctx: Context, container: string, wanted: readonly Ports[]): Promise<void> {
  const client = await ctx.client();
  const { State } = await client.containers.inspect(container);
  if (!State.Running) throw new CliError(`Error: container ${container} is not running`);
  const sockets = new Set<Socket>();
  const servers = wanted.map(({ remote }) =>
    createServer({ allowHalfOpen: true }, (near) => {
      sockets.add(near);
      near.on('close', () => sockets.delete(near));
      connect(client, near, { container, port: remote }).catch((error: unknown) => {
        near.destroy();
        ctx.stderr.write(`${describeError(error)}\n`);
      });
    }),
  );
  const interrupted = new Promise<void>((resolve) => ctx.onInterrupt(resolve));
  try {
    for (const [at, { local, remote }] of wanted.entries()) {
      const port = await listen(servers[at] ?? createServer(), local);
      ctx.stdout.write(`Forwarding ${host}:${port} to port ${remote} of ${container}\n`);
    }
    await interrupted;
  } finally {
    for (const server of servers) server.close();
    for (const socket of sockets) socket.destroy();
  }
}

async function connect(
  client: Client,
  near: Socket,
  { container, port }: { readonly container: string; readonly port: number },
): Promise<void> {
  near.on('error', () => near.destroy());
  const far = await client.containers.forward(container, port);
  far.on('error', () => near.destroy());
  near.on('close', () => far.destroy());
  near.pipe(far);
  far.pipe(near);
}

function listen(server: ReturnType<typeof createServer>, port: number): Promise<number> {
  return new Promise((resolve, reject) => {
    server.once('error', (cause) => reject(new CliError(`Error: cannot listen on ${host}:${port}: ${cause.message}`)));
    server.listen(port, host, () => {
      const address = server.address();
      resolve(typeof address === 'object' && address !== null ? address.port : port);
    });
  });
}
