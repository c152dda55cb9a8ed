/**
 * A slot walk: random commands and faults on one service, played on the leader's loops without Raft
 * or agents. Whatever has happened, a good release must then complete, and a bad one must fail.
 */
import { type Random, seededRandom } from '../../../src/lib/random.ts';
import { type World, worldOf } from '../../../src/manager/orchestrator/testing/world.ts';
import type { Task } from '../../../src/model/objects.ts';
import { isTerminal, stateName } from '../../../src/model/task-state.ts';
import { slotOf } from '../../../src/tasks/slot.ts';
import { isWanted } from '../../../src/tasks/task.ts';
import { Checks } from './checks.ts';
import { Hosts } from './hosts.ts';
import { buildSpec, countPlacesPerNode, deadlineMs, drawSetting, pick, type Setting } from './setting.ts';

const stepCount = 12;
const badPrograms = ['absent', 'hung', 'sick', 'ailing', 'crashing'];
/** Enough for three slots, each of which waits for two slow stops and the delay. */
const updateLimitMs = 400_000;

type Step = readonly [name: string, take: () => unknown];
type Trace = (line: string) => void;

/** Plays the walk of a seed, and returns the invariant that it has broken, if any. */
export async function playWalk(seed: number, trace?: Trace): Promise<string | undefined> {
  const random = seededRandom(seed);
  const setting = drawSetting(random);
  const world = await worldOf(setting.nodes.length);
  trace?.(JSON.stringify(setting));
  if (trace !== undefined) traceCommits(world, trace);
  return new Walk(world, setting, random, trace).play().catch(String);
}

class Walk {
  readonly #world: World;
  readonly #setting: Setting;
  readonly #random: Random;
  readonly #trace: Trace | undefined;
  readonly #hosts: Hosts;
  readonly #checks: Checks;
  #releaseCount = 0;

  constructor(world: World, setting: Setting, random: Random, trace?: Trace) {
    this.#world = world;
    this.#setting = setting;
    this.#random = random;
    this.#trace = trace;
    this.#hosts = new Hosts(world, setting);
    this.#checks = new Checks(world, this.#hosts, setting);
  }

  async play(): Promise<string | undefined> {
    await this.#take(this.#deploy('late'));
    await this.#world.advance(2_000);
    await this.#take(this.#scale());
    if (this.#setting.needs !== 'nothing' && this.#pick(true, false)) await this.#take(this.#addRival());
    // Each walk leaves out some kinds of steps, so that the others meet more often.
    const isUsed = this.#drawSteps().map((_, at) => at === 0 || this.#pick(true, true, false));
    for (let step = 0; step < stepCount; step++) {
      await this.#take(this.#pick(...this.#drawSteps().filter((_, at) => isUsed[at])));
      await this.#world.advance(this.#pick(0, 0, 1_000, 2_500));
    }
    await this.#releaseWell();
    if (this.#pick(true, false, false, false)) await this.#releaseBadly();
    return this.#checks.failure;
  }

  #pick<T>(...all: readonly T[]): T {
    return pick(this.#random, ...all);
  }

  async #take([name, take]: Step): Promise<void> {
    if (this.#checks.failure !== undefined) return;
    this.#trace?.(name);
    await take();
    await this.#world.advance(10);
  }

  /** Draws one step of each kind. */
  #drawSteps(): readonly Step[] {
    const world = this.#world;
    const node = this.#pick(...this.#setting.nodes);
    const { spec, status } = world.store.view.get('node', node);
    const state = status.state === 'ready' ? 'down' : 'ready';
    const Availability = spec.Availability === 'active' ? this.#pick('drain', 'active') : 'active';
    const container = this.#pick(...this.#hosts.listRunning().filter(({ task }) => task.serviceId === 'web'));
    const name = container?.task.id.slice(0, 4);
    const ms = this.#pick(4_000, 6_000, deadlineMs + 5_000);
    const wait: Step = [`wait ${ms} ms`, () => world.advance(ms)];
    const rollback: Step = ['roll back', () => world.rollback('web')];
    const outage: Step = [`${node} is ${state}`, () => world.node(node, { state })];
    return [
      this.#deploy(this.#pick('good', 'late', 'late', 'worker')),
      this.#deploy(this.#pick('good', ...badPrograms)),
      rollback,
      rollback,
      this.#pick(this.#scale(), ['new leader', () => world.stop().then(() => world.start())]),
      [`${node}: ${Availability}`, () => world.node(node, { Availability, state: status.state })],
      container ? [`${name} crashes`, () => this.#hosts.crash(container)] : outage,
      container ? [`${name} is unhealthy`, () => this.#hosts.failCheck(container)] : wait,
      outage,
      outage,
      wait,
    ];
  }

  #deploy(program: string): Step {
    const build = () => buildSpec(this.#setting, `${program}:${++this.#releaseCount}`);
    return [`deploy ${program}`, () => this.#world.spec('web', build())];
  }

  #scale(): Step {
    const { mode, nodes } = this.#setting;
    if (mode !== 'replicated') return ['wait 2000 ms', () => this.#world.advance(2_000)];
    const Replicas = Math.min(this.#pick(1, 2), nodes.length * countPlacesPerNode(this.#setting));
    return [`scale to ${Replicas}`, () => this.#world.spec('web', { Mode: { Replicated: { Replicas } } })];
  }

  /** It fills the nodes, and has tasks left that wait for room. */
  #addRival(): Step {
    const Replicas = this.#setting.nodes.length * countPlacesPerNode(this.#setting);
    const spec = buildSpec({ ...this.#setting, mode: 'replicated' }, 'good:0');
    return ['add a rival', () => this.#world.spec('rival', { ...spec, Mode: { Replicated: { Replicas } } })];
  }

  /** The release comes just before or just after the end of the faults, while tasks still stop. */
  async #releaseWell(): Promise<void> {
    const world = this.#world;
    const { nodes, needs } = this.#setting;
    // A service with a published port has to keep running.
    const program = this.#pick('good', 'late', needs === 'a host port' ? 'good' : 'worker');
    const mend = async () => {
      if (world.get('rival') !== undefined) await world.removeService('rival');
      for (const node of nodes) await world.node(node, { Availability: 'active' });
    };
    const steps: Step[] = [['mend everything', mend], this.#deploy(program)];
    for (const step of this.#pick(steps, steps.toReversed())) await this.#take(step);
    const image = `${program}:${this.#releaseCount}`;
    const size = world.get('web').spec.Mode.Replicated?.Replicas ?? nodes.length;
    const isNew = ({ spec }: Task) => spec.ContainerSpec.Image === image;
    await this.#await('a good release is stuck', () => {
      if (this.#hasFailed) this.#checks.fail('a good release fails');
      const wanted = world.tasks('web').filter(isWanted);
      const started = [...this.#hosts.containers.values()].flatMap(({ task }) => (isNew(task) ? slotOf(task) : []));
      const isOver = world.get('web').updateStatus?.state !== 'updating';
      return isOver && wanted.length === size && wanted.every((task) => isNew(task) && started.includes(slotOf(task)));
    });
  }

  async #releaseBadly(): Promise<void> {
    await this.#take(this.#deploy(this.#pick(...badPrograms)));
    await this.#await('a bad release does not fail', () => this.#hasFailed);
  }

  get #hasFailed(): boolean {
    return /paused|rollback/.test(this.#world.get('web').updateStatus?.state ?? '');
  }

  async #await(failure: string, isDone: () => boolean): Promise<void> {
    const endsAt = this.#world.clock.time + updateLimitMs;
    while (this.#checks.failure === undefined && !isDone()) {
      if (this.#world.clock.runTimer(endsAt)) await this.#world.settle();
      else this.#checks.fail(failure);
    }
  }
}

function traceCommits(world: World, trace: Trace): void {
  const began = world.clock.time;
  let shown = '';
  world.check = () => {
    const tasks = world.tasks('web').filter((task) => isWanted(task) || !isTerminal(task.status.state));
    const line = `${world.get('web')?.updateStatus?.state ?? ''}: ${tasks.map(describeTask).join(' | ')}`;
    if (line !== shown) trace(`  ${(world.clock.time - began) / 1000} s ${line}`);
    shown = line;
  };
}

function describeTask({ id, slot, spec, nodeId, status, desired, isStandIn, waitsFor }: Task): string {
  const states = [...new Set([status.state, desired])].map(stateName).join('>');
  const notes = [isStandIn && 'stand-in', status.unhealthy && 'unhealthy', waitsFor && `(${waitsFor.code})`];
  return [`${slot}.${id.slice(0, 4)}`, spec.ContainerSpec.Image, nodeId, states, ...notes].filter(Boolean).join(' ');
}
