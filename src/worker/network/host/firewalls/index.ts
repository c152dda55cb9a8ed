/**
 * Coexistence with other firewalls. Our `accept` cannot override a `drop` in another table. So we
 * admit our own traffic to the firewalls that we know, and report what is still dropped.
 */

import { messageOf } from '../../../../lib/errors.ts';
import type { Log } from '../../../../lib/log.ts';
import { SerialQueue } from '../../../../lib/serial-queue.ts';
import type { NetworkProblem } from '../../../../model/objects.ts';
import { findProgram } from '../../../system/programs.ts';
import type { Kernel } from '../../kernel/kernel.ts';
import { tableName } from '../../kernel/names.ts';
import { entries, field, text } from '../../kernel/table.ts';
import {
  type Command,
  firewalldAdditions,
  firewalldRemoval,
  iptablesChanges,
  richRule,
  zonesWithEsp,
} from './admit.ts';
import { type Iptables, parseIptables } from './iptables.ts';
import { blocksOf, type Need, ownerOf, passesUntracked, reportOf } from './needs.ts';
import { parseNft } from './nft.ts';
import type { Ruleset } from './rules.ts';

export interface FirewallsOptions {
  readonly log: Log;
  /** Called when the findings have changed. */
  readonly again?: () => void;
}

interface Observed {
  readonly rulesets: readonly Ruleset[];
  readonly listings: ReadonlyMap<Iptables, string>;
}

/** firewalld drops everything with this table for the moment of a reload. */
const ignoredTables = [tableName, 'firewalld_policy_drop'];

export class Firewalls {
  readonly #kernel: Kernel;
  readonly #options: FirewallsOptions;
  readonly #queue = new SerialQueue();
  /** The firewalls as last read. Undefined: they have to be read. */
  #observed: Observed | undefined;
  #needs: readonly Need[] = [];
  #problems: readonly NetworkProblem[] = [];
  #passesUntracked: boolean | undefined;

  constructor(kernel: Kernel, options: FirewallsOptions) {
    this.#kernel = kernel;
    this.#options = options;
  }

  /**
   * Whether the firewalls treat the tunnel's VXLAN the same without conntrack. Undefined: the
   * firewalls have not been read yet.
   */
  get passesUntracked(): boolean | undefined {
    return this.#passesUntracked;
  }

  /**
   * Admits the needed traffic to the firewalls, and returns a problem for what is still blocked.
   * Unless `full` is set, it does nothing while the needs stay the same.
   */
  async sync(needs: readonly Need[], full: boolean): Promise<readonly NetworkProblem[]> {
    if (!full && JSON.stringify(needs) === JSON.stringify(this.#needs)) return this.#problems;
    this.#needs = needs;
    await this.#queue.run(() => this.#reconcile(full));
    return this.#problems;
  }

  /** Stops changing the firewalls. The rules that were added stay. */
  async stop(): Promise<void> {
    this.#needs = [];
    await this.#queue.idle();
  }

  async destroy(): Promise<void> {
    await this.stop();
    this.#observed = undefined;
    // A firewall that cannot be read must not keep the node from leaving.
    const observed = await this.#read(['iptables', 'ip6tables']).catch((error: unknown) => {
      this.#options.log.warn("our rules stay in the host's firewall", { error: messageOf(error) });
    });
    if (observed === undefined) return;
    const firewalld = observed.rulesets.filter((ruleset) => ownerOf(ruleset) === 'firewalld').slice(0, 1);
    await this.#run([...(await this.#changes(observed, [])), ...firewalld.map(firewalldRemoval)]);
  }

  /**
   * Reads and repairs the firewalls again, after one of them has changed. That costs less than a
   * full sync of the node.
   */
  recheck(): void {
    if (this.#queue.size > 1) return; // one waits already
    void this.#queue.run(async () => {
      const findings = () => JSON.stringify([this.#problems, this.#passesUntracked]);
      const before = findings();
      await this.#reconcile(true);
      if (this.#needs.length > 0 && findings() !== before) this.#options.again?.();
    });
  }

  /**
   * Admits the needed traffic, and notes what is still blocked. Never throws: a firewall that
   * cannot be read must not hold up the rest of the network.
   */
  async #reconcile(full: boolean): Promise<void> {
    const needs = this.#needs;
    if (needs.length === 0) return;
    const programs = needs.map(({ family }): Iptables => (family === 'ipv4' ? 'iptables' : 'ip6tables'));
    try {
      let observed = (full ? undefined : this.#observed) ?? (await this.#read(programs));
      this.#observed = undefined;
      const changes = await this.#changes(observed, needs);
      await this.#run(changes);
      if (changes.length > 0) observed = await this.#read(programs);
      this.#observed = observed;
      this.#problems = blocksOf(observed.rulesets, needs).map(reportOf);
      this.#passesUntracked = passesUntracked(observed.rulesets, needs);
    } catch (error) {
      this.#passesUntracked = false;
      this.#problems = [
        { message: `firewall: its rules cannot be read, and may cut containers off: ${messageOf(error)}` },
      ];
    }
  }

  async #changes({ rulesets, listings }: Observed, needs: readonly Need[]): Promise<readonly Command[]> {
    const firewalld = rulesets.filter((ruleset) => ownerOf(ruleset) === 'firewalld');
    const commands = [
      ...[...listings].flatMap(([program, listing]) => iptablesChanges(program, listing, needs)),
      ...firewalld.flatMap((ruleset) => firewalldAdditions(ruleset, needs)),
    ];
    if (needs.some(({ kind }) => kind === 'encrypted')) return commands;
    for (const zone of firewalld.flatMap(zonesWithEsp)) {
      const rules = await this.#kernel.read('firewall-cmd', [`--zone=${zone}`, '--list-rich-rules']).catch(() => '');
      const ours = rules.split('\n').filter((rule) => rule.startsWith(richRule));
      if (ours.length > 0)
        commands.push(['firewall-cmd', `--zone=${zone}`, ...ours.map((rule) => `--remove-rich-rule=${rule}`)]);
    }
    return commands;
  }

  /**
   * Runs the commands, and only logs failures. The traffic that a failed command leaves blocked is
   * reported afterwards.
   */
  async #run(commands: readonly Command[]): Promise<void> {
    for (const [program, ...args] of commands) {
      await this.#kernel.change(program, args).catch((error: unknown) => {
        this.#options.log.warn("changing the host's firewall", { error: messageOf(error) });
      });
    }
  }

  async #read(programs: readonly Iptables[]): Promise<Observed> {
    const chains = entries(await this.#kernel.read('nft', ['-j', 'list', 'chains'])).flatMap((item) => {
      const { family, table, name, hook } = field(item, 'chain') ?? {};
      const isJudged = ['ip', 'ip6', 'inet'].includes(text(family)) && !ignoredTables.includes(text(table));
      return isJudged ? [{ table: `${text(family)} ${text(table)}`, name: text(name), hook }] : [];
    });
    const listings = new Map<Iptables, string>();
    for (const program of new Set(programs.filter((one) => findProgram(one) !== undefined))) {
      const listing = await this.#kernel.read(program, ['-w', '-S']).catch((error: unknown) => {
        // iptables refuses a table `filter` that was written for `nft`. That table is read with
        // `nft` below.
        if (chains.some(({ name }) => /^(DOCKER-USER|ufw-user-input)$/.test(name)) && program === 'iptables')
          throw error;
      });
      if (listing !== undefined) listings.set(program, listing);
    }
    const rulesets = [...listings].map(([program, listing]) => parseIptables(program, listing));
    const unread = chains.filter(
      ({ table, name, hook }) =>
        (hook === 'input' || hook === 'forward') &&
        !rulesets.some((one) => one.table === table && one.chains.has(name)),
    );
    for (const table of new Set(unread.map((chain) => chain.table))) {
      // Without the elements of named sets (`-t`), which may be millions. The table may be gone.
      const json = await this.#kernel
        .read('nft', ['-j', '-p', '-t', 'list', 'table', ...table.split(' ')])
        .catch(() => '{}');
      const ruleset = parseNft(table, json);
      const bases = ruleset.bases.filter(({ name }) => unread.some((one) => one.table === table && one.name === name));
      rulesets.push({ ...ruleset, bases });
    }
    return { rulesets, listings };
  }
}
