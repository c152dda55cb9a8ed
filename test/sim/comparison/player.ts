/**
 * Plays a list, and notes what a user can see. It judges nothing. It is bundled with the sources and
 * the simulator of each build, so it may use only what the last release has too.
 */
import { ClusterError } from '../../../src/lib/errors.ts';
import { digestOf } from '../releases/patient-shell.ts';
import { nameImage, type Observer, type Result, Rig } from '../releases/rig.ts';
import { SimulationFailure } from '../violations.ts';
import {
  type Action,
  adviceRoundsMax,
  type Command,
  type ContainerEvent,
  catchUpLine,
  down,
  type Ending,
  type HistoryRow,
  type List,
  type Outcome,
  type Rollback,
  type Specs,
  type Step,
} from './list.ts';
import { visitAddresses } from './visitor.ts';

const servers = ['web', 'worker', 'tool', 'added'];
const dayMs = 24 * 3_600_000;
/** When the scheduled job is due. */
const dueMs = 3 * 3_600_000;
/** Beyond the default progress deadline of a deploy, and then that of its rollback. */
const commandMaxMs = 25 * 60_000;

export interface Played {
  readonly ending: Ending;
  readonly transcript: readonly string[];
}

function readTag(image: string): number {
  return Number(image.split(':')[1]);
}

function listAdvice({ code, text }: Command): string[] {
  return code === 0 ? [] : [...new Set(text.match(/(?<=tscluster )(stack|service) rollback (--to \d+ )?shop\w*/g))];
}

function listTold({ text }: Command): string[] {
  return text.split('\n').filter((line) => /^(Not |WARNING|Error|Returning|Undoing)/.test(line));
}

class Player implements Observer {
  readonly #rig: Rig;
  /** The entries of `Rig.refused` that the next mend ends. */
  readonly #passing = new Set<string>();
  #denied: readonly string[] = [];
  #schema = 1;
  #harms = new Set<string>();
  /** With what the scheduled job has started last, and with what it has completed in this step. */
  #jobParts = '';
  #jobRuns = new Set<string>();
  #rollback: Rollback | undefined;
  #commands: Command[] = [];
  #lastCommand: Command | undefined;
  #events: ContainerEvent[] = [];
  #password = 'first';
  /** By service: the tag that the user has asked for last, until a rollback. Its spec may not have it yet. */
  readonly #asked = new Map<string, number>();
  /** The services of which a command has said that their update was dropped. */
  readonly #dropped = new Set<string>();

  constructor(rig: Rig) {
    this.#rig = rig;
    rig.observer = this;
    Object.assign(rig.exits, { tick: [500, 0], quits: [500, 0], slow: [8_000, 0] });
  }

  noteStart(key: string, image: string, spec: object): void {
    this.#events.push({ at: this.#now, key, image, does: 'starts' });
    if (key === 'cron') this.#jobParts = this.#rig.readParts(spec).join(' ');
    if (this.#requiresMigration(key) && readTag(image) > this.#schema) this.#harms.add(`${key} before its migration`);
    if (key === 'migrate' && this.#rig.listRunning('db').length === 0) this.#harms.add('migration without database');
  }

  noteCompletion(key: string, image: string): void {
    this.#events.push({ at: this.#now, key, image, does: 'completes' });
    if (key === 'cron') this.#jobRuns.add(this.#jobParts);
    if (key !== 'migrate') return;
    const dependants = Object.keys(this.#rig.services).filter((one) => this.#rig.services[one].depends_on?.migrate);
    const images = this.#readImages();
    const needed = dependants.flatMap((one) => [this.#asked.get(one) ?? 0, readTag(images[one] ?? ':0')]);
    if (readTag(image) > Math.max(this.#schema, ...needed)) this.#harms.add('migration that nobody needs');
    this.#schema = Math.max(this.#schema, readTag(image));
  }

  async playStep({ actions }: Step): Promise<Outcome> {
    const rig = this.#rig;
    [this.#harms, this.#jobRuns, this.#rollback] = [new Set(), new Set(), undefined];
    [this.#commands, this.#events] = [[], []];
    const began = this.#now;
    let code = 0;
    for (const action of actions) code = Math.max(code, (await this.#act(action))?.code ?? 0);
    const seconds = Math.round((this.#now - began) / 1000);
    await rig.settle(2_000);
    const serving = Object.fromEntries(
      servers.filter((key) => rig.getService(key)).map((key) => [key, this.#describeServing(key)]),
    );
    if (rig.services.cron && actions.some(({ does }) => does === 'pass the night'))
      serving.cron = [...this.#jobRuns].join(' + ') || (rig.getService('cron').stopped ? 'stopped' : down);
    const history = await this.#readHistory();
    return {
      code,
      seconds,
      serving,
      addresses: visitAddresses(rig),
      schema: this.#schema,
      harms: [...this.#harms].sort(),
      images: this.#readImages(),
      rollback: this.#rollback,
      commands: this.#commands,
      events: this.#events,
      history,
    };
  }

  readSpecs(): Specs {
    const rig = this.#rig;
    const entries = Object.keys(this.#readImages()).map((key) => {
      const { spec, stopped } = rig.getService(key);
      const { ContainerSpec, Resources } = spec.TaskTemplate;
      const [image, password] = rig.readParts(spec.TaskTemplate);
      const settings = [...(ContainerSpec.Env ?? []), Resources?.Limits?.MemoryBytes || []].join(' ');
      const replicas = spec.Mode.Replicated && (spec.Mode.Replicated.Replicas ?? 1);
      return [key, { image, settings, password, replicas, isStopped: stopped }];
    });
    return Object.fromEntries(entries);
  }

  get #now(): number {
    return this.#rig.world.clock.monotonic();
  }

  async #act(action: Action): Promise<{ readonly code: number } | void> {
    const rig = this.#rig;
    switch (action.does) {
      case 'run':
        return this.#run(action.line, action.stdin);
      case 'update':
        return this.#update(action.key, action.flags);
      case 'follow the advice':
        return this.#followAdvice();
      case 'catch up on the password':
        return this.#catchUp();
      case 'deploy':
        return this.#deploy(action.changes, action.flags);
      case 'deny':
        return this.#deny(action.image);
      case 'write':
        this.#password = action.password;
        return rig.writeFile('pw', action.password);
      case 'refuse':
        return this.#refuse(action.part, action.keys, action.isPassing === true);
      case 'mend':
        for (const entry of this.#passing) rig.refused.delete(entry);
        return;
      case 'wait':
        return this.#wait(action.seconds);
      case 'crash the database':
        return this.#crashDatabase();
      case 'change the leader':
        return rig.changeLeader();
      case 'restart a host':
        await rig.setPower(rig.world.agents[0], false);
        return rig.setPower(rig.world.agents[0], true);
      case 'pass the night':
        return this.#passNight();
    }
  }

  /** Runs a command, and notes it. */
  async #type(line: string, command: () => Promise<Result>, file?: Specs): Promise<Command> {
    const [beganAt, before] = [this.#now, this.readSpecs()];
    let atExit: Pick<Command, 'exitedAt' | 'history'>;
    this.#rig.onExit = async () => {
      const history = /^stack (deploy|rollback)/.test(line) ? await this.#readHistory() : undefined;
      atExit = { exitedAt: this.#now, history };
    };
    const { code, text: whole, repeatedWith } = await command();
    const text = whole.replaceAll(/^.*(progress: |verify: ).*\n/gm, '');
    this.#lastCommand = { line, code, text, repeatedWith, beganAt, ...atExit, before, after: this.readSpecs(), file };
    this.#commands.push(this.#lastCommand);
    for (const key of text.match(/^The update of .* was dropped/m)?.[0].match(/(?<=shop_)\w+/g) ?? [])
      this.#dropped.add(key);
    return this.#lastCommand;
  }

  async #run(line: string, stdin?: string): Promise<Command> {
    if (line.startsWith('stack rollback')) return this.#rollBack(line);
    const command = await this.#type(line, () => this.#rig.run(line, stdin));
    if (line.startsWith('service rollback')) this.#asked.delete(line.split('shop_')[1]);
    return command;
  }

  #update(key: string, flags: string): Promise<Command> {
    if (flags.includes('--image')) this.#asked.set(key, readTag(flags));
    return this.#type(`service update ${flags} shop_${key}`, () => this.#rig.update(key, flags));
  }

  async #deploy(changes: Readonly<Record<string, object>>, flags: string): Promise<Command> {
    const rig = this.#rig;
    for (const [key, change] of Object.entries(changes)) rig.services[key] = { ...rig.services[key], ...change };
    const file = Object.entries(rig.services).map(([key, { image, secrets, deploy }]) => {
      this.#asked.set(key, readTag(image));
      const replicas = deploy.mode === undefined ? (deploy.replicas ?? 1) : undefined;
      return [key, { image, settings: '', password: secrets && this.#password, replicas }];
    });
    const command = await this.#type(`stack deploy ${flags}`, () => rig.deploy({}, flags), Object.fromEntries(file));
    if (flags === '--rollback-on-failure' && command.code !== 0) this.#noteRollback(command);
    return command;
  }

  /** If the command leaves the choice of a deploy to the user, the user takes the oldest that it offers. */
  async #rollBack(line: string): Promise<Command> {
    const first = await this.#type(line, () => this.#rig.run(line));
    const offered = [...first.text.matchAll(/stack rollback --to (\d+) shop/g)].map(([, number]) => Number(number));
    if (offered.length === 0 || !first.text.includes('nothing was rolled back')) return this.#noteRollback(first);
    const advised = `stack rollback --to ${Math.min(...offered)} shop`;
    return this.#noteRollback(await this.#type(advised, () => this.#rig.run(advised)), { wasAdvised: true });
  }

  #noteRollback(command: Command, more: Partial<Rollback> = {}): Command {
    this.#rollback = { told: listTold(command), ...more };
    if (!/^Not rolling back|nothing was rolled back/m.test(command.text)) this.#asked.clear();
    return command;
  }

  /** Returns the last command. Undefined: nothing was advised. */
  async #followAdvice(): Promise<Command | undefined> {
    let advised = listAdvice(this.#lastCommand);
    for (let round = 0; advised.length > 0 && round < adviceRoundsMax; round++) {
      const commands: Command[] = [];
      for (const line of advised) commands.push(await this.#run(line));
      // A later rollback of this round may have done what an earlier one advises.
      const more = commands.flatMap((one, at) => listAdvice(one).filter((line) => !advised.includes(line, at + 1)));
      advised = [...new Set(more)];
    }
    return this.#commands.at(-1);
  }

  /** Only what serves afterwards counts, since the other build may have had no reason to run the command. */
  async #catchUp(): Promise<void> {
    const specs = this.readSpecs();
    const isBehind = (key: string) => (specs[key]?.password ?? this.#password) !== this.#password;
    const needsIt = (key: string, serving = this.#describeServing(key)) =>
      serving === down || (this.#dropped.has(key) && ['stopped', 'zero'].includes(serving));
    if (!servers.some((key) => isBehind(key) && needsIt(key))) return;
    await this.#run(catchUpLine, this.#password);
    await this.#wait(45);
  }

  async #readHistory(): Promise<HistoryRow[]> {
    const lines = (await this.#rig.read('stack history --format json shop')).trim().split('\n');
    return lines
      .map((line) => JSON.parse(line))
      .map(({ Deploy, By, State, Outcome }) => ({ Deploy, By, State, Outcome }));
  }

  #readImages(): Record<string, string> {
    const keys = Object.keys(this.#rig.services).filter((key) => this.#rig.getService(key));
    return Object.fromEntries(keys.map((key) => [key, nameImage(this.#rig.getService(key).spec.TaskTemplate)]));
  }

  #deny(image: string | undefined): void {
    const [{ executor }] = this.#rig.world.agents;
    for (const name of this.#denied) executor.failImage(name);
    this.#denied = image === undefined ? [] : [image, `${image}@${digestOf(image)}`];
    for (const name of this.#denied) executor.failImage(name, new ClusterError('permission_denied', 'access denied'));
  }

  /** The simulator's invariants are checked once a second here, and not fifty times. */
  async #wait(seconds: number): Promise<void> {
    const { world } = this.#rig;
    for (let passed = 0; passed < seconds; passed++) {
      await world.clock.advance(980);
      await world.pass(20);
    }
  }

  #refuse(part: string, keys: readonly string[], isPassing: boolean): void {
    this.#rig.refuse(part, ...keys);
    for (const key of keys) {
      if (isPassing) this.#passing.add(`${key}=${part}`);
      else this.#passing.delete(`${key}=${part}`);
    }
  }

  #crashDatabase(): void {
    for (const { executor, programs } of this.#rig.world.agents)
      for (const id of executor.running())
        if (programs.starts.get(id).task.serviceName === 'shop_db') executor.exit(id, 137);
  }

  /**
   * Sets all clocks to just before the job is due, and gives it time to run. So the job runs between
   * the same steps on every build, however long the commands take.
   */
  #passNight(): Promise<void> {
    const { world } = this.#rig;
    // The leader reads the time at least every 30 s.
    world.clock.stepWall(dayMs - (world.clock.now() % dayMs) + dueMs - 30_000);
    return this.#wait(45);
  }

  #requiresMigration(key: string): boolean {
    const dependency = this.#rig.services[key].depends_on?.migrate;
    return dependency !== undefined && dependency.required !== false;
  }

  #describeServing(key: string): string {
    const { stopped, spec } = this.#rig.getService(key);
    const serving = new Set(this.#rig.listServing(key).filter((parts) => !parts.startsWith('quits:')));
    if (serving.size > 0) return [...serving].join(' + ');
    if (stopped) return 'stopped';
    return spec.Mode.Replicated.Replicas === 0 ? 'zero' : down;
  }
}

/** Throws if the first deploy fails or the player is at fault, since both builds would then seem equal. */
export async function playList({ timing, looksUp, services, volumes, steps }: List): Promise<Played> {
  const options = { looksUp, volumes, commandMaxMs, savesTime: true, secrets: { staff: 'ann:sesame' } };
  const rig = await Rig.open(structuredClone(services), timing, 1, options);
  // The simulated managers run no proxy.
  await rig.run('update --route-nodes node.role==worker');
  const player = new Player(rig);
  const first = player.readSpecs();
  const outcomes: Outcome[] = [];
  let failure: string | undefined;
  try {
    for (const step of steps) outcomes.push(await player.playStep(step));
  } catch (error) {
    if (!(error instanceof SimulationFailure)) throw error;
    failure = error.message.split('\n')[0];
  }
  return { ending: { first, outcomes, failure }, transcript: rig.transcript };
}
