/**
 * An nftables table as data. It has static chains, whose hash names a marker chain; sets and maps,
 * which are updated per element; and branches, the small chains that verdict maps jump to. `Tables`
 * applies it.
 */
import { isMissing, type Kernel, type Netns, within } from './kernel.ts';
import { hash8, tableName } from './names.ts';

export type TableFamily = 'ip' | 'ip6' | 'inet' | 'bridge';

export interface TablePlan {
  readonly family: TableFamily;
  /** Declarations of what else the rules refer to, e.g. a `ct timeout`. */
  readonly objects?: readonly string[];
  /** Declarations of sets and maps by name, e.g. `type ipv4_addr;`. */
  readonly sets: ReadonlyMap<string, { readonly kind: 'set' | 'map'; readonly type: string }>;
  /** Each chain comes after those it jumps to. The first line of a base chain is its hook. */
  readonly chains: ReadonlyMap<string, readonly string[]>;
  /** The branches by name. A name is the hash of the branch's rules. */
  readonly branches: ReadonlyMap<string, readonly string[]>;
  /** By set: key → value, empty for plain sets; in the syntax of `nft`: `tcp . 80`. */
  readonly elements: ReadonlyMap<string, ReadonlyMap<string, string>>;
}

/** A table as the kernel has it. */
export interface TableView {
  readonly sets: ReadonlyMap<string, ReadonlyMap<string, string>>;
  /** How many rules each chain has. */
  readonly rules: ReadonlyMap<string, number>;
  /** IPv4 addresses that branches send connections to. */
  readonly targets: ReadonlySet<string>;
}

/**
 * The tables of one namespace. It remembers what it has written, so that a change needs no reading.
 */
export class Tables {
  readonly #kernel: Kernel;
  readonly #netns: Netns;
  readonly #observed = new Map<TableFamily, TableView | undefined>();
  #isNew: boolean;

  /** `isNew`: the namespace was made just now, and has no tables. */
  constructor(kernel: Kernel, netns: Netns, isNew = false) {
    this.#kernel = kernel;
    this.#netns = netns;
    this.#isNew = isNew;
  }

  /** Returns our table of this family as the kernel has it, or undefined if there is none. */
  async observed(family: TableFamily): Promise<TableView | undefined> {
    if (!this.#isNew && !this.#observed.has(family)) this.#observed.set(family, await this.#read(family));
    return this.#observed.get(family);
  }

  /** Forgets what was written, so that the next use reads the kernel. */
  forget(): void {
    this.#isNew = false;
    this.#observed.clear();
  }

  /** Applies the plans in one nftables transaction. */
  async write(plans: readonly TablePlan[]): Promise<void> {
    const texts = await Promise.all(plans.map(async (plan) => changeOf(plan, await this.observed(plan.family))));
    const text = texts.join('');
    if (text === '') return;
    this.forget();
    // If the change fails, write the whole tables: another program may have changed them since they
    // were read.
    await this.#nft(text).catch(() => this.#nft(plans.map(wholeTable).join('')));
    for (const plan of plans) this.#observed.set(plan.family, viewOf(plan));
  }

  /** Whether the kernel would take a table of these parts. It changes nothing. */
  async accepts(parts: Pick<TablePlan, 'objects' | 'chains'>): Promise<boolean> {
    const text = wholeTable({ family: 'ip', sets: new Map(), branches: new Map(), elements: new Map(), ...parts });
    return this.#kernel.read(...within(this.#netns, 'nft', ['--check', '-f', '-']), text).then(
      () => true,
      () => false,
    );
  }

  async remove(families: readonly TableFamily[]): Promise<void> {
    this.forget();
    for (const family of families) {
      if ((await this.observed(family)) !== undefined) await this.#nft(`delete table ${family} ${tableName}\n`);
    }
    this.forget();
  }

  async #read(family: TableFamily): Promise<TableView | undefined> {
    try {
      // `-n` prints numbers, because the names of protocols and marks come from the host's files.
      const args = ['-j', '-n', 'list', 'table', family, tableName];
      return parseTable(await this.#kernel.read(...within(this.#netns, 'nft', args)));
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw error;
    }
  }

  async #nft(text: string): Promise<void> {
    await this.#kernel.change(...within(this.#netns, 'nft', ['-f', '-']), text);
  }
}

/** Names of branches begin with this. */
export const branchPrefix = 'p_';
const markerPrefix = 'v_';

/** Returns the name of a branch with these rules. */
export function branchName(rules: readonly string[]): string {
  return branchPrefix + hash8(rules.join('\n'));
}

/** Returns the nft script that turns `view` into `plan`. The script is empty if they match. */
export function changeOf(plan: TablePlan, view: TableView | undefined): string {
  if (view === undefined || !isIntact(plan, view)) return wholeTable(plan);
  return difference(plan, view);
}

/**
 * Returns the nft script that replaces the whole table in one transaction. Connections continue.
 */
export function wholeTable(plan: TablePlan): string {
  const { family } = plan;
  const lines = [
    `table ${family} ${tableName} { }`,
    `delete table ${family} ${tableName}`,
    `table ${family} ${tableName} {`,
    ...(plan.objects ?? []).map((object) => `  ${object}`),
    ...[...plan.sets].map(([set, { kind, type }]) => `  ${kind} ${set} { ${type} }`),
    ...[...plan.chains].flatMap(chainText),
    ...chainText([marker(plan), ['return']]),
    '}',
    ...addBranches(plan, [...plan.branches.keys()]),
    ...[...plan.elements].flatMap(([set, elements]) => addElements(plan, set, elements)),
  ];
  return `${lines.join('\n')}\n`;
}

function chainText([name, rules]: readonly [string, readonly string[]]): readonly string[] {
  return [`  chain ${name} {`, ...rules.map((rule) => `    ${rule}`), '  }'];
}

function marker(plan: TablePlan): string {
  return markerPrefix + hash8(JSON.stringify([[...plan.sets], [...plan.chains], ...(plan.objects ?? [])]));
}

/**
 * Whether the kernel's table has the plan's marker, chains and sets. Rules are counted too, because
 * the marker does not show that another program has flushed chains or deleted sets.
 */
function isIntact(plan: TablePlan, view: TableView): boolean {
  const isRight = ([name, count]: readonly [string, number]) =>
    view.rules.get(name) === count || (plan.branches.has(name) && !view.rules.has(name));
  return [...ruleCounts(plan)].every(isRight) && [...plan.sets.keys()].every((set) => view.sets.has(set));
}

function difference(plan: TablePlan, view: TableView): string {
  const { family } = plan;
  const removed: string[] = [];
  const added: string[] = [];
  for (const set of plan.sets.keys()) {
    const wanted = plan.elements.get(set) ?? new Map<string, string>();
    const observed = view.sets.get(set) ?? new Map<string, string>();
    const gone = [...observed].filter(([key, value]) => wanted.get(key) !== value).map(([key]) => key);
    const missing = new Map([...wanted].filter(([key, value]) => observed.get(key) !== value));
    if (gone.length > 0) removed.push(`delete element ${family} ${tableName} ${set} { ${gone.join(', ')} }`);
    added.push(...addElements(plan, set, missing));
  }
  const newBranches = [...plan.branches.keys()].filter((branch) => !view.rules.has(branch));
  const oldBranches = [...view.rules.keys()].filter(
    (chain) => chain.startsWith(branchPrefix) && !plan.branches.has(chain),
  );
  const lines = [
    ...addBranches(plan, newBranches),
    ...removed,
    ...added,
    ...oldBranches.flatMap((branch) => [
      `flush chain ${family} ${tableName} ${branch}`,
      `delete chain ${family} ${tableName} ${branch}`,
    ]),
  ];
  return lines.map((line) => `${line}\n`).join('');
}

function addBranches({ family, branches }: TablePlan, names: readonly string[]): readonly string[] {
  return names.flatMap((branch) => [
    `add chain ${family} ${tableName} ${branch}`,
    ...(branches.get(branch) ?? []).map((rule) => `add rule ${family} ${tableName} ${branch} ${rule}`),
  ]);
}

function addElements({ family }: TablePlan, set: string, elements: ReadonlyMap<string, string>): readonly string[] {
  if (elements.size === 0) return [];
  const list = [...elements].map(([key, value]) => (value === '' ? key : `${key} : ${value}`));
  return [`add element ${family} ${tableName} ${set} { ${list.join(', ')} }`];
}

/** Returns the view that the kernel will show once it has this table. */
export function viewOf(plan: TablePlan): TableView {
  return {
    sets: new Map([...plan.sets.keys()].map((set) => [set, plan.elements.get(set) ?? new Map<string, string>()])),
    rules: ruleCounts(plan),
    targets: new Set([...plan.branches.values()].flatMap((rules) => addressesIn(rules.join(' ')))),
  };
}

function ruleCounts(plan: TablePlan): ReadonlyMap<string, number> {
  const isHook = (line: string | undefined) => line?.startsWith('type ') === true;
  return new Map([
    [marker(plan), 1],
    ...[...plan.chains, ...plan.branches].map(
      ([name, rules]) => [name, rules.length - (isHook(rules[0]) ? 1 : 0)] as const,
    ),
  ]);
}

/** Reads `nft -j -n list table`. */
export function parseTable(json: string): TableView {
  const sets = new Map<string, Map<string, string>>();
  const rules = new Map<string, number>();
  const targets = new Set<string>();
  for (const item of entries(json)) {
    const set = field(item, 'set') ?? field(item, 'map');
    const chain = field(item, 'chain');
    const rule = field(item, 'rule');
    if (set !== undefined) sets.set(text(set['name']), parseElements(set));
    if (chain !== undefined) rules.set(text(chain['name']), 0);
    if (rule === undefined) continue;
    const owner = text(rule['chain']);
    rules.set(owner, (rules.get(owner) ?? 0) + 1);
    if (!owner.startsWith(branchPrefix)) continue;
    for (const address of addressesIn(JSON.stringify(rule['expr']))) targets.add(address);
  }
  return { sets, rules, targets };
}

function addressesIn(rules: string): readonly string[] {
  return rules.match(/\d+(\.\d+){3}/g) ?? [];
}

export type Fields = Readonly<Record<string, unknown>>;

/** Parses an answer of `nft -j`, and returns the list of its objects. */
export function entries(json: string): readonly Fields[] {
  const list = (JSON.parse(json) as { nftables?: unknown }).nftables;
  return Array.isArray(list) ? (list as Fields[]) : [];
}

export function field(item: Fields, name: string): Fields | undefined {
  const value = item[name];
  return typeof value === 'object' && value !== null ? (value as Fields) : undefined;
}

export function text(value: unknown): string {
  return typeof value === 'string' || typeof value === 'number' ? String(value) : '';
}

/**
 * The names of IP protocols, by number. These names are keywords of `nft`, so it accepts them on
 * every host.
 */
export const protocolNames: Readonly<Record<string, string>> = { 6: 'tcp', 17: 'udp', 50: 'esp', 132: 'sctp' };

function parseElements({ type, elem: list }: Fields): Map<string, string> {
  const types = [type].flat();
  const named = (part: string, at: number) => (types[at] === 'inet_proto' ? (protocolNames[part] ?? part) : part);
  const key = (value: unknown) => operand(value).split(' . ').map(named).join(' . ');
  const elements = new Map<string, string>();
  for (const item of Array.isArray(list) ? list : []) {
    if (Array.isArray(item)) elements.set(key(item[0]), operand(item[1]));
    else elements.set(key(item), '');
  }
  return elements;
}

/** Formats a key or a value the way nft writes it. */
function operand(value: unknown): string {
  if (typeof value !== 'object' || value === null) return text(value);
  const { concat, goto, elem } = value as Fields;
  if (Array.isArray(concat)) return concat.map(operand).join(' . ');
  if (goto !== undefined) return `goto ${text((goto as Fields)['target'])}`;
  if (elem !== undefined) return operand((elem as Fields)['val']);
  return JSON.stringify(value);
}
