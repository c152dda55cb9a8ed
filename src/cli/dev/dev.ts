import type { Command } from 'commander';
import { ConnectionError } from '../../client/errors.ts';
import { DaemonTransport } from '../../client/transport.ts';
import type { DevCluster } from '../../dev/cluster.ts';
import { controlSocket } from '../../dev/home.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import { plural } from '../../lib/text.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { uint } from '../options.ts';

const nodesMax = 20;

const effects: Readonly<Record<string, (node: string) => string>> = {
  stop: (node) => `${node} has lost its power, and its tasks with it. Bring it back with: tscluster dev start ${node}`,
  start: (node) => `${node} is back`,
  cut: (node) => `Nothing passes between ${node} and the others any more. Undo it with: tscluster dev heal ${node}`,
  heal: (node) => `${node} reaches the others again`,
};

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] [stop|start|cut|heal NODE]')
    .addHelpText(
      'after',
      '\nIn another shell, NODE loses its power (stop) or its cable (cut), and gets it back (start, heal).',
    )
    .argument('[action]')
    .argument('[node]')
    .option('--nodes <number>', 'Nodes of the cluster; three of them are managers', uint, 5)
    .action((action: string | undefined, node: string | undefined, { nodes }: { readonly nodes: number }) =>
      action === undefined ? run(ctx, nodes) : act(ctx, action, node),
    );
}

async function run(ctx: Context, nodes: number): Promise<void> {
  if (nodes < 1 || nodes > nodesMax) throw new CliError(`Error: --nodes must be between 1 and ${nodesMax}`);
  const { runDevCluster } = await import('../../dev/run.ts');
  await runDevCluster(nodes, (cluster) => ctx.stdout.write(introduction(cluster, commandOf(ctx))));
}

async function act(ctx: Context, action: string, node: string | undefined): Promise<void> {
  const effect = Object.hasOwn(effects, action) ? effects[action] : undefined;
  if (effect === undefined) throw new CliError(`Error: unknown action "${action}": use stop, start, cut or heal`);
  if (node === undefined) throw new CliError(`Error: which node? For example: tscluster dev ${action} n2`);
  const transport = new DaemonTransport({ kind: 'unix', path: controlSocket });
  try {
    await transport.send('POST', `/${encodeURIComponent(node)}/${action}`);
  } catch (error) {
    if (!(error instanceof ConnectionError)) throw new ClusterError('invalid', messageOf(error), { cause: error });
    throw new ClusterError('failed_precondition', 'no dev cluster runs here: start one with: tscluster dev', {
      cause: error,
    });
  } finally {
    transport.close();
  }
  ctx.stdout.write(`${effect(node)}\n`);
}

/**
 * Returns the command's name for hints. `npm run dev` runs in a clone, where tscluster is not
 * installed.
 */
function commandOf({ env }: Context): string {
  return env['npm_lifecycle_event'] === 'dev' ? 'bin/tscluster' : 'tscluster';
}

function introduction({ nodes, managers, routePort }: DevCluster, command: string): string {
  const [first, ...others] = managers;
  const hosts = managers.map(({ socket }) => `unix://${socket}`);
  const count = plural(nodes.length, 'node');
  const named = managers.map(({ name }) => name).join(', ');
  return `A cluster of ${count} runs in this process (managers: ${named}).
Nothing is isolated and no image runs: a container is a web page, a log and an exit code here.

  export DOCKER_HOST=${hosts[0]} TSCLUSTER_HOST=${hosts.join(',')}
${
  others.length === 0
    ? ''
    : `  # docker takes one address: while ${first?.name} is stopped, give it ${others.map(({ name }) => `${name}.sock`).join(' or ')}
`
}
  docker service create --name web --replicas 3 --publish 8080:80 nginx    # or ${command} service create …
  curl http://localhost:8080/             # one task after the other; http://n2.localhost:8080/ asks n2
  curl -X POST http://localhost:8080/fail # the task that answers ends with exit code 1
  ${command} service update --route-add web.localhost:80 web    # http://web.localhost:${routePort}/
  ${`${command} dev stop n2`.padEnd(38)}  # it loses power; start n2 brings it back
  ${`${command} dev cut n3`.padEnd(38)}  # its cable is cut; heal n3 repairs it

Ctrl-C ends the cluster and removes everything.
`;
}
