import { type Command, Option } from 'commander';
import type { Client } from '../../client/index.ts';
import { isKind } from '../../lib/errors.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { defineInspect } from '../inspect.ts';
import { nameHint } from '../service/name-hint.ts';

/** How to fetch each kind of object, in the order in which Docker looks a name up. */
const kinds: Readonly<Record<string, (client: Client, name: string) => Promise<unknown>>> = {
  container: (client, name) => client.containers.inspect(name),
  network: (client, name) => client.networks.find(name),
  service: (client, name) => client.services.inspect(name),
  task: (client, name) => client.tasks.inspect(name),
  node: (client, name) => client.nodes.inspect(name),
  secret: (client, name) => client.secrets.inspect(name),
  config: (client, name) => client.configs.inspect(name),
};

export function define(command: Command, ctx: Context): void {
  defineInspect(command, ctx, {
    argument: 'NAME|ID',
    fetch: async (context, name) => {
      const { type } = command.opts<{ readonly type?: string }>();
      const asked = Object.keys(kinds).filter((kind) => type === undefined || type === kind);
      return find(await context.client(), name, asked);
    },
  });
  command.addOption(new Option('--type <type>', 'Only look for objects of this type').choices(Object.keys(kinds)));
}

async function find(client: Client, name: string, asked: readonly string[]): Promise<unknown> {
  for (const kind of asked) {
    try {
      return await kinds[kind]?.(client, name);
    } catch (error) {
      if (!isKind(error, 'not_found')) throw error;
    }
  }
  const hint = asked.includes('container') ? await nameHint(client, name) : '';
  throw new CliError(`No such ${asked.length === 1 ? asked[0] : 'object'}: ${name}${hint}`);
}
