/**
 * The process that plays lists on one build. It is bundled with that build's sources and simulator,
 * so it may use only what the last release has too.
 */
import { ClusterError } from '../../../src/lib/errors.ts';
import { runCleanups } from '../releases/outside-vitest.ts';
import { digestOf } from '../releases/patient-shell.ts';
import { nameImage, type Observer, type Result, Rig } from '../releases/rig.ts';
import { SimulationFailure } from '../violations.ts';
import { type Action, down, type Ending, type List, type Outcome, type Rollback, type Step } from './list.ts';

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

function listTold({ text }: Result): string[] {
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

  constructor(rig: Rig) {
    this.#rig = rig;
    rig.observer = this;
    Object.assign(rig.exits, { tick: [500, 0], quits: [500, 0], slow: [8_000, 0] });
  }

  noteStart(key: string, image: string, spec: object): void {
    if (key === 'cron') this.#jobParts = this.#rig.readParts(spec).join(' ');
    if (this.#requiresMigration(key) && readTag(image) > this.#schema) this.#harms.add(`${key} before its migration`);
    if (key === 'migrate' && this.#rig.listRunning('db').length === 0) this.#harms.add('migration without database');
  }

  noteCompletion(key: string, image: string): void {
    if (key === 'cron') this.#jobRuns.add(this.#jobParts);
    if (key !== 'migrate') return;
    const dependants = Object.keys(this.#rig.services).filter((one) => this.#rig.services[one].depends_on?.migrate);
    const images = this.#readImages();
    const needed = Math.max(this.#schema, ...dependants.flatMap((one) => images[one] ?? []).map(readTag));
    if (readTag(image) > needed) this.#harms.add('migration that nobody needs');
    this.#schema = Math.max(this.#schema, readTag(image));
  }

  async playStep({ actions }: Step): Promise<Outcome> {
    const rig = this.#rig;
    [this.#harms, this.#jobRuns, this.#rollback] = [new Set(), new Set(), undefined];
    const began = rig.world.clock.monotonic();
    let code = 0;
    for (const action of actions) code = Math.max(code, (await this.#act(action))?.code ?? 0);
    const seconds = Math.round((rig.world.clock.monotonic() - began) / 1000);
    await rig.settle(2_000);
    const serving = Object.fromEntries(
      servers.filter((key) => rig.getService(key)).map((key) => [key, this.#describeServing(key)]),
    );
    if (rig.services.cron && actions.some(({ does }) => does === 'pass the night'))
      serving.cron = [...this.#jobRuns].join(' + ') || (rig.getService('cron').stopped ? 'stopped' : down);
    const harms = [...this.#harms].sort();
    return {
      code,
      seconds,
      serving,
      schema: this.#schema,
      harms,
      images: this.#readImages(),
      rollback: this.#rollback,
    };
  }

  async #act(action: Action): Promise<{ readonly code: number } | void> {
    const rig = this.#rig;
    switch (action.does) {
      case 'run':
        return action.line.startsWith('stack rollback')
          ? this.#rollBack(action.line)
          : rig.run(action.line, action.stdin);
      case 'update':
        return rig.update(action.key, action.flags);
      case 'deploy':
        return this.#deploy(action.changes, action.flags);
      case 'deny':
        return this.#deny(action.image);
      case 'write':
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
      case 'pass the night':
        return this.#passNight();
    }
  }

  async #deploy(changes: Readonly<Record<string, object>>, flags: string): Promise<Result> {
    const rig = this.#rig;
    for (const [key, change] of Object.entries(changes)) rig.services[key] = { ...rig.services[key], ...change };
    const result = await rig.deploy({}, flags);
    if (flags === '--rollback-on-failure' && result.code !== 0) this.#rollback = { told: listTold(result) };
    return result;
  }

  /** If the command leaves the choice of a deploy to the user, the user takes the oldest that it offers. */
  async #rollBack(line: string): Promise<Result> {
    const first = await this.#rig.run(line);
    const offered = [...first.text.matchAll(/stack rollback --to (\d+) shop/g)].map(([, number]) => Number(number));
    const wasAdvised = offered.length > 0 && first.text.includes('nothing was rolled back');
    const result = wasAdvised ? await this.#rig.run(`stack rollback --to ${Math.min(...offered)} shop`) : first;
    this.#rollback = { told: listTold(result), ...(wasAdvised && { wasAdvised }) };
    return result;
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
async function playList({ timing, looksUp, services, volumes, steps }: List): Promise<Played> {
  const rig = await Rig.open(services, timing, 1, { looksUp, volumes, commandMaxMs });
  const player = new Player(rig);
  const outcomes: Outcome[] = [];
  let failure: string | undefined;
  try {
    for (const step of steps) outcomes.push(await player.playStep(step));
  } catch (error) {
    if (!(error instanceof SimulationFailure)) throw error;
    failure = error.message.split('\n')[0];
  }
  await runCleanups();
  return { ending: { outcomes, failure }, transcript: rig.transcript };
}

process.on('message', (list: List) => void playList(list).then((played) => process.send(played)));
process.on('disconnect', () => process.exit(0));
