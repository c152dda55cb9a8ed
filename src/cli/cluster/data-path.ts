/** The flag `--data-path` of `init` and `update`. */
import { Option } from 'commander';
import type { ApiDataPath, Client } from '../../client/index.ts';
import { printableLines } from '../../lib/text.ts';
import { type DataPathMode, dataPathModes } from '../../model/networks/data-path.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { waitUntil } from '../waiting.ts';

const lookMs = 250;

export function dataPathOption(more = ''): Option {
  const help = `Whether traffic between containers on different nodes takes a WireGuard tunnel${more}`;
  return new Option('--data-path <mode>', help).choices(dataPathModes);
}

const doings: Readonly<Record<DataPathMode, Readonly<Record<string, string>>>> = {
  encrypted: { listen: 'Testing the tunnel between all nodes', send: 'Moving the traffic into the tunnel' },
  plain: { send: 'Testing the plain path between all nodes', listen: 'Moving the traffic out of the tunnel' },
};

/**
 * Starts a change of the data path and follows it to its end, also through elections. The managers
 * complete the change even if this process ends.
 */
export async function changeDataPath(ctx: Context, client: Client, mode: DataPathMode): Promise<void> {
  const turn = await client.swarm.changeDataPath(mode);
  let told: string | undefined;
  await waitUntil(ctx, { see: `tscluster update --data-path ${mode}`, pollMs: lookMs }, async () => {
    const path = await client.swarm.dataPath();
    if (path.Turn < turn) return false; // this manager has yet to hear of the change
    if (path.Mode !== mode) throw refusal(path);
    const down = path.WaitsFor.filter(({ State }) => State === 'down').map(({ Hostname }) => Hostname);
    if (!path.IsChanging && down.length === path.WaitsFor.length) return true;
    if (path.IsChanging && !path.IsTrial && down.length > 0) throw stalled(down);
    const doing = doings[mode][path.Step];
    if (doing !== undefined && doing !== told) ctx.stderr.write(`${doing}\n`);
    told = doing;
    return false;
  });
  ctx.stdout.write(`The data path is ${mode}.\n`);
}

function refusal({ Mode, Refusal = 'another command has changed it back' }: ApiDataPath): CliError {
  return new CliError(printableLines(`Error: the data path stays ${Mode}:\n${Refusal}`));
}

function stalled(names: readonly string[]): CliError {
  return new CliError(
    printableLines(
      `Error: the change waits for ${names.join(', ')}, which went down. Traffic keeps flowing, and the change goes on when you start or remove that node.`,
    ),
  );
}
