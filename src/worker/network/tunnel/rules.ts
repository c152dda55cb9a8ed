/**
 * The routing rules that lead into the tunnel. A preference has one meaning, so it identifies its
 * rule.
 */
import type { SelfRecord } from '../../../model/networks/network.ts';
import type { Kernel } from '../kernel/kernel.ts';
import { firstPreference, preferenceAfterOurs, ruleProtocol } from '../kernel/names.ts';
import { readList } from '../kernel/read.ts';
import type { EarlyRule } from './detour.ts';
import { earlierPreferences, preferences } from './plan.ts';

interface Rule {
  readonly family: '-4' | '-6';
  readonly preference: number;
  /** The first of the destination ports that the rule matches. */
  readonly port: number | undefined;
}

interface RuleJson {
  readonly priority: number;
  readonly protocol?: string | number;
  readonly dport_start?: number;
  readonly table?: string;
}

const localTable = '255';

export class TunnelRules {
  readonly #kernel: Kernel;
  /** Undefined: the kernel has to be read. */
  #observed: readonly Rule[] | undefined;

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
  }

  forget(): void {
    this.#observed = undefined;
  }

  async add(self: SelfRecord, wanted: ReadonlyMap<number, string>): Promise<void> {
    // A host that was in another cluster may still have the rules for another port or address
    // family.
    await this.#remove(
      ({ family, port }) => family !== familyOf(self) || (port ?? self.dataPathPort) !== self.dataPathPort,
    );
    const observed = await this.#read();
    const missing = [...wanted].filter(([preference]) => !observed.some((rule) => rule.preference === preference));
    if (missing.length === 0) return;
    this.forget();
    for (const [preference, rule] of missing) await this.#change(familyOf(self), `add pref ${preference} ${rule}`);
  }

  keepOnly(wanted: ReadonlyMap<number, string>): Promise<void> {
    return this.#remove(({ preference }) => !wanted.has(preference));
  }

  /**
   * Deletes the stale rules, the highest preference first. Otherwise the rule that refuses would
   * see packets after the rule before it is gone.
   */
  async #remove(isStale: (rule: Rule) => boolean): Promise<void> {
    const stale = (await this.#read()).filter(isStale).toSorted((one, other) => other.preference - one.preference);
    if (stale.length > 0) this.forget();
    for (const { family, preference } of stale) await this.#change(family, `delete pref ${preference}`);
  }

  async #change(family: Rule['family'], line: string): Promise<void> {
    await this.#kernel.change('ip', [family, 'rule', ...line.split(' '), 'protocol', ruleProtocol]);
  }

  async #read(): Promise<readonly Rule[]> {
    const ours: readonly number[] = [...Object.values(preferences), ...earlierPreferences];
    const read = async (family: Rule['family']) =>
      (await readList<RuleJson>(this.#kernel, undefined, 'ip', [family, '-d', 'rule', 'show']))
        .filter(({ priority, protocol }) => ours.includes(priority) && `${protocol}` === ruleProtocol)
        .map(({ priority, dport_start }): Rule => ({ family, preference: priority, port: dport_start }));
    // A kernel may have no IPv6.
    this.#observed ??= (await Promise.all([read('-4'), read('-6').catch(() => [])])).flat();
    return this.#observed;
  }
}

/**
 * Lists the routing rules of other programs that do not come after ours. We change none of them:
 * the other program would put them back, or rely on their place.
 */
export async function readEarlyRules(kernel: Kernel, self: SelfRecord): Promise<readonly EarlyRule[]> {
  const [rules, listing] = await Promise.all([
    readList<RuleJson>(kernel, undefined, 'ip', [familyOf(self), '-d', 'rule', 'show']),
    kernel.read('ip', [familyOf(self), 'rule', 'show']),
  ]);
  const lines = listing.split('\n');
  return rules.flatMap(({ priority: preference, protocol, table }, at) => {
    const isOurs = preference >= firstPreference && `${protocol}` === ruleProtocol;
    const [head, text = ''] = lines[at]?.split('\t') ?? [];
    const isEarly = preference < preferenceAfterOurs && !isOurs && table !== localTable;
    return isEarly && head === `${preference}:` ? [{ preference, text: text.trim(), table }] : [];
  });
}

function familyOf({ underlay }: SelfRecord): Rule['family'] {
  return underlay.includes(':') ? '-6' : '-4';
}
