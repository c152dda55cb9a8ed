import { Command } from 'commander';
import { defaultHost } from '../client/index.ts';

/** The top of the help. */
export const firstSteps = `First steps:
  tscluster init                                          # a cluster here, or
  tscluster install --package release ssh://admin@host1   # one over SSH, and
  export TSCLUSTER_HOST=ssh://admin@host1                 # send commands to it
  tscluster stack deploy --build shop                     # deploy compose.yaml

The manual is in /usr/share/doc/tscluster/docs on a host, and in
$(npm root -g)/tscluster/dist/npm/docs beside the client.`;

/** Defines the command `tscluster` itself, with the flags that precede a command. */
export function rootCommand(): Command {
  return new Command('tscluster')
    .description("A container orchestrator with Docker Swarm's commands, stack files and API")
    .usage('[OPTIONS] COMMAND')
    .option(
      '-H, --host <address>',
      `Daemon to talk to: unix://, tcp:// or ssh://, or several managers with commas between them (env TSCLUSTER_HOST, default ${defaultHost})`,
    )
    .option('--context <name>', 'Context of Docker\'s client, or the .tar file of "tscluster access create"')
    .option('-v, --version', 'Print the version of this client');
}
