/**
 * Coexistence with other firewalls. Our `accept` cannot override a `drop` in another table. We add
 * accept rules to Docker's DOCKER-USER chain, and report other forward chains that drop by default.
 */
import type { NetworkProblem } from '../../../model/objects.ts';
import type { Kernel } from '../kernel/kernel.ts';
import { tableName } from '../kernel/names.ts';
import { entries, field, text } from '../kernel/table.ts';
import { ingressLink, linkPrefix, ruleComment } from './names.ts';

interface Chain {
  readonly family: string;
  readonly table: string;
  readonly name: string;
  readonly hook: string;
  readonly policy: string;
}

/** Our accept rules, keyed by comment. Our own table does the actual filtering. */
const wanted: ReadonlyMap<string, string> = new Map([
  ['from containers', `iifname "${linkPrefix}*" counter accept`],
  ['to containers', `oifname "${linkPrefix}*" counter accept`],
  ['from nodes', `iifname "${ingressLink}" counter accept`],
  ['to nodes', `oifname "${ingressLink}" counter accept`],
]);

/** `inet` chains see our packets as those of `ip` do. */
const ourFamilies = ['ip', 'inet'];

export async function syncFirewalls(kernel: Kernel): Promise<readonly NetworkProblem[]> {
  const chains = await readChains(kernel);
  const docker = chains.find(isDockerUser);
  if (docker !== undefined) {
    const observed = await readOurRules(kernel, docker);
    await change(kernel, [
      ...[...observed].filter(([what]) => !wanted.has(what)).map(([, handle]) => removal(docker, handle)),
      // Insert at the top, because Docker's chain ends in a `return`.
      ...[...wanted]
        .filter(([what]) => !observed.has(what))
        .map(([what, rule]) => `insert rule ${nameOf(docker)} ${rule} comment "${ruleComment}: ${what}"`),
    ]);
  }
  const problems: NetworkProblem[] = [];
  for (const chain of chains) {
    const { family, table, name, hook, policy } = chain;
    const isCovered = table === tableName || (family === docker?.family && table === docker.table);
    if (hook !== 'forward' || policy !== 'drop' || isCovered || !ourFamilies.includes(family)) continue;
    if ((await kernel.read('nft', ['list', 'chain', family, table, name])).includes(linkPrefix)) continue;
    problems.push({
      message:
        `firewall: table ${family} ${table} drops what is forwarded, which cuts containers off: ` +
        `accept input and output interfaces ${linkPrefix}* and ${ingressLink} in its chain ${name}`,
    });
  }
  return problems;
}

export async function removeAccepts(kernel: Kernel): Promise<void> {
  const docker = (await readChains(kernel)).find(isDockerUser);
  if (docker === undefined) return;
  const observed = await readOurRules(kernel, docker);
  await change(
    kernel,
    [...observed.values()].map((handle) => removal(docker, handle)),
  );
}

async function readChains(kernel: Kernel): Promise<readonly Chain[]> {
  return entries(await kernel.read('nft', ['-j', 'list', 'chains'])).flatMap((item) => {
    const chain = field(item, 'chain');
    if (chain === undefined) return [];
    const [family, table, name] = [text(chain['family']), text(chain['table']), text(chain['name'])];
    return [{ family, table, name, hook: text(chain['hook']), policy: text(chain['policy']) }];
  });
}

/** Handles of our rules in the chain, by what their comments say. */
async function readOurRules(kernel: Kernel, { family, table, name }: Chain): Promise<ReadonlyMap<string, string>> {
  const begin = `${ruleComment}: `;
  const rules = entries(await kernel.read('nft', ['-j', 'list', 'chain', family, table, name])).flatMap((item) => {
    const rule = field(item, 'rule') ?? {};
    const comment = text(rule['comment']);
    return comment.startsWith(begin) ? [[comment.slice(begin.length), text(rule['handle'])] as const] : [];
  });
  return new Map(rules);
}

async function change(kernel: Kernel, lines: readonly string[]): Promise<void> {
  if (lines.length > 0) await kernel.change('nft', ['-f', '-'], `${lines.join('\n')}\n`);
}

function removal(chain: Chain, handle: string): string {
  return `delete rule ${nameOf(chain)} handle ${handle}`;
}

function nameOf({ family, table, name }: Chain): string {
  return `${family} ${table} ${name}`;
}

function isDockerUser(chain: Chain): boolean {
  return nameOf(chain) === 'ip filter DOCKER-USER';
}
