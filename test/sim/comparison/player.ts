/**
 * The process that plays lists on one build. It is bundled with that build's sources and `Rig`, so it
 * may use only what the last release's `Rig` has too.
 */
import { runCleanups } from '../releases/outside-vitest.ts';
import { type Observer, Rig } from '../releases/rig.ts';
import { SimulationFailure } from '../violations.ts';
import { type Action, down, type Ending, type List, type Outcome, type Step } from './list.ts';

const servers = ['web', 'worker', 'tool', 'added'];
const dayMs = 24 * 3_600_000;
/** When the scheduled job is due. */
const dueMs = 3 * 3_600_000;

export interface Played {
  readonly ending: Ending;
  readonly transcript: readonly string[];
}

function readTag(image: string): number {
  return Number(image.split(':')[1]);
}

class Player implements Observer {
  readonly #rig: Rig;
  /** The entries of `Rig.refused` that the next mend ends. */
  readonly #passing = new Set<string>();
  #schema = 1;
  #harms = new Set<string>();
  /** With what the scheduled job has started last, and with what it has completed in this step. */
  #jobParts = '';
  #jobRuns = new Set<string>();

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
    const specs = dependants.flatMap((one) => this.#rig.getService(one)?.spec.TaskTemplate.ContainerSpec ?? []);
    const needed = Math.max(this.#schema, ...specs.map(({ Image }) => readTag(Image)));
    if (readTag(image) > needed) this.#harms.add('migration that nobody needs');
    this.#schema = Math.max(this.#schema, readTag(image));
  }

  async playStep({ actions }: Step): Promise<Outcome> {
    const rig = this.#rig;
    [this.#harms, this.#jobRuns] = [new Set(), new Set()];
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
    return { code, seconds, serving, schema: this.#schema, harms: [...this.#harms].sort() };
  }

  async #act(action: Action): Promise<{ readonly code: number } | void> {
    const rig = this.#rig;
    switch (action.does) {
      case 'run':
        return rig.run(action.line, action.stdin);
      case 'deploy':
        for (const [key, change] of Object.entries(action.changes))
          rig.services[key] = { ...rig.services[key], ...change };
        return rig.deploy({}, action.flags);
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
async function playList({ timing, services, steps }: List): Promise<Played> {
  const rig = await Rig.open(services, timing);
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
