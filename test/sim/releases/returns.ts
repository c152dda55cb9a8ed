/**
 * L3 of `liveness.ts`: after a rollback, each service has the spec of the deploy that `stack history`
 * marks. Only the numbers and the mark come from the history. What each deploy had comes from the
 * user's file, or for an entry by hand from the specs before the next deploy.
 *
 * The exceptions are those of the manual. The migration keeps its spec. A service may keep a later
 * secret, or a config of `config update`, if the command says so. It may keep its size.
 */
import type { Result, Rig } from './rig.ts';

interface Spec {
  readonly image: string;
  /** The variables and limits, which only updates by hand set. */
  readonly settings: string;
  /** The content of the secret, and then that of the config if the service has it. */
  readonly contents: readonly string[];
  readonly replicas: number | undefined;
}

type Specs = Readonly<Record<string, Spec>>;

interface Entry {
  readonly specs: Specs;
  /** The specs after each command, from this entry's deploy on. */
  readonly since: Specs[];
}

const noSettings = JSON.stringify([[], 0]);
/** The project's files, which no walk changes. */
const fileContents = ['first', 'plain'];
const fileNames = ['secret shop_pw', 'config shop_site'];

export class Returns {
  readonly #rig: Rig;
  readonly #entries = new Map<number, Entry>();

  /** The stack has had its first deploy. */
  constructor(rig: Rig) {
    this.#rig = rig;
    this.#entries.set(1, { specs: this.#readFile(), since: [] });
  }

  /** Returns the image of each service in an entry of the history. */
  getImages(number: number): Record<string, string> {
    return Object.fromEntries(Object.entries(this.#entries.get(number).specs).map(([key, { image }]) => [key, image]));
  }

  /** Lists the rows of `stack history`, newest first. */
  async readHistory(): Promise<readonly Record<'Deploy' | 'By' | 'State' | 'Outcome', string>[]> {
    const lines = (await this.#rig.read('stack history --format json shop')).trim().split('\n');
    return lines.map((line) => JSON.parse(line));
  }

  /** Runs any command, and checks the stack if the command has returned it to a deploy. */
  async watch(line: string, command: () => Promise<Result>): Promise<Result> {
    const before = this.#readSpecs();
    const result = await command();
    const after = this.#readSpecs();
    const isRefused = result.text.includes('nothing was rolled back');
    if (line === 'stack deploy') await this.#noteEntries(before);
    if (isRefused && JSON.stringify(after) !== JSON.stringify(before))
      throw new Error('L3 a refusal has changed a spec');
    // `--rollback-on-failure` names the services that it leaves, and the mark then waits for them.
    const isWhole = /^Returning stack/m.test(result.text) && !result.text.includes('To undo that too');
    if (line === 'stack deploy' && isWhole) await this.#check(this.#readFile(), after, result);
    if (line.startsWith('stack rollback') && !isRefused) await this.#check(before, after, result);
    for (const { since } of this.#entries.values()) since.push(before, after);
    return result;
  }

  async #noteEntries(before: Specs): Promise<void> {
    for (const { Deploy, By } of await this.readHistory()) {
      const specs = By === '(by hand)' ? before : this.#readFile();
      if (!this.#entries.has(Number(Deploy))) this.#entries.set(Number(Deploy), { specs, since: [] });
    }
  }

  async #check(before: Specs, after: Specs, { text }: Result): Promise<void> {
    const marked = Number((await this.readHistory()).find(({ State }) => State.includes('current')).Deploy);
    if (!new RegExp(`^Returning stack shop .*to deploy ${marked}\\b`, 'm').test(text))
      throw new Error(`L3 the history marks deploy ${marked}, which the rollback has not announced`);
    const { specs, since } = this.#entries.get(marked);
    for (const [key, now] of Object.entries(after)) {
      const wanted = key === 'migrate' ? before[key] : specs[key];
      const had = [before, ...since].map((one) => one[key]);
      const mayKeep = (content: string, at: number) =>
        had.some(({ contents }) => contents[at] === content) &&
        (at === 0 || content !== fileContents[at]) &&
        new RegExp(`shop_${key} keeps the updated content of .*${fileNames[at]}`).test(text);
      const isRight =
        now.image === wanted.image &&
        now.settings === wanted.settings &&
        now.contents.every((content, at) => content === wanted.contents[at] || mayKeep(content, at)) &&
        [wanted, ...had].some(({ replicas }) => replicas === now.replicas);
      if (!isRight)
        throw new Error(`L3 ${key} has ${describe(now)}, but had ${describe(wanted)} in the marked deploy ${marked}`);
    }
  }

  #readSpecs(): Specs {
    const rig = this.#rig;
    return this.#mapServices((key) => {
      const { TaskTemplate, Mode } = rig.getService(key).spec;
      const [image, ...contents] = rig.readParts(TaskTemplate);
      const settings = [TaskTemplate.ContainerSpec.Env ?? [], TaskTemplate.Resources?.Limits?.MemoryBytes ?? 0];
      return {
        image,
        settings: JSON.stringify(settings),
        contents,
        replicas: Mode.Replicated && (Mode.Replicated.Replicas ?? 1),
      };
    });
  }

  #readFile(): Specs {
    return this.#mapServices((key) => {
      const { image, secrets = [], configs = [], deploy } = this.#rig.services[key];
      const contents = fileContents.slice(0, secrets.length + configs.length);
      const replicas = deploy.mode === undefined ? (deploy.replicas ?? 1) : undefined;
      return { image, settings: noSettings, contents, replicas };
    });
  }

  #mapServices(read: (key: string) => Spec): Specs {
    return Object.fromEntries(Object.keys(this.#rig.services).map((key) => [key, read(key)]));
  }
}

function describe({ image, contents, settings, replicas }: Spec): string {
  return [image, ...contents, settings, `x${replicas}`].join(' ');
}
