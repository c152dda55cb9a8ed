/** Injects faults. The seed decides their kind, time and duration. Every fault heals by itself. */
import { between, type Random, seededRandom } from '../../src/lib/random.ts';
import { diskFault } from './disk-faults.ts';
import type { ManagerHost } from './manager-host.ts';
import { drawStorm } from './storms.ts';
import type { World } from './world.ts';

/** Starts a fault and returns the function that heals it. */
type Fault = () => () => void;

const gapMs = [300, 4_000] as const;
const lengthMs = [200, 16_000] as const;
/** One fault in twenty lasts this long, so that it outlasts a stop deadline of 71 s. */
export const longMs = 100_000;

export class Faults {
  readonly #world: World;
  readonly #random: Random;
  /** Chooses the long faults. It draws nothing else, so their share does not change which faults come. */
  readonly #longRandom: Random;
  readonly #pending = new Map<string, () => void>();
  /** The names of the pending faults that are long. */
  readonly #long = new Set<string>();
  #active = false;
  #sparesManagers = false;
  #stopping = 0;

  constructor(world: World, seed: number) {
    this.#world = world;
    this.#random = seededRandom(seed * 8 + 5);
    this.#longRandom = seededRandom(seed * 8 + 2);
  }

  get none(): boolean {
    return this.#pending.size === 0 && this.#stopping === 0;
  }

  get hasLong(): boolean {
    return this.#long.size > 0;
  }

  start(): void {
    this.#active = true;
    this.#later();
  }

  /** Begins no further fault, and ends all but the long ones. */
  subside(): void {
    this.#active = false;
    for (const [name, end] of [...this.#pending]) if (!this.#long.has(name)) end();
  }

  /** All faults end now. */
  stop(): void {
    this.#active = false;
    for (const end of [...this.#pending.values()]) end();
    this.#world.client.promoteManagers();
  }

  /** Ends the faults of the managers, and begins no fault until `work` is done. */
  async sparingManagers(work: () => Promise<void>): Promise<void> {
    this.#sparesManagers = true;
    for (const [name, end] of [...this.#pending]) if (hitsManager(name) || name === 'blackout') end();
    await work();
    this.#sparesManagers = false;
  }

  #later(): void {
    this.#world.clock.timer(between(this.#random, ...gapMs), () => {
      if (!this.#active) return;
      this.#begin();
      this.#later();
    });
  }

  /**
   * A write was just acknowledged: now and then the leader dies before its loops have done anything
   * about it.
   */
  acknowledged(): void {
    const leader = this.#world.leader();
    if (!this.#active || leader === undefined || between(this.#random, 0, 19) > 0) return;
    this.#start(`power of ${leader.name}`, () => (leader.crash(), () => this.#world.run(leader.start())));
  }

  #begin(): void {
    if (between(this.#random, 0, 11) === 0) this.#start(...drawStorm(this.#world, this.#random));
    else this.#start(...this.#draw());
  }

  #start(name: string, fault: Fault, ms?: number): void {
    if (this.#sparesManagers || this.#pending.has(name)) return;
    // Usually preserves a quorum, so that the leader's loops are exercised.
    const managersHit = [...this.#pending.keys()].filter(hitsManager).length;
    if (hitsManager(name) && managersHit > 0 && between(this.#random, 0, 3) > 0) return;
    const isLong = between(this.#longRandom, 0, 19) === 0;
    if (isLong) this.#long.add(name);
    this.#world.trace(`fault ${name}${isLong ? ', a long one' : ''}`);
    const undo = fault();
    const end = () => {
      cancel();
      this.#pending.delete(name);
      this.#long.delete(name);
      this.#world.trace(`end of ${name}`);
      undo();
    };
    const usualMs = ms ?? between(this.#random, ...lengthMs);
    const cancel = this.#world.clock.timer(isLong ? longMs : usualMs, end);
    this.#pending.set(name, end);
  }

  #draw(): readonly [string, Fault] {
    const { network, managers, agents } = this.#world;
    const manager = pick(this.#random, managers);
    const agent = pick(this.#random, agents);
    const any = pick(this.#random, [...managers, ...agents]).name;
    const other = pick(this.#random, managers).name;
    if (between(this.#random, 0, 6) === 0) return diskFault(this.#world, this.#random, manager);
    switch (between(this.#random, 0, 15)) {
      case 0:
        return [`cable of ${any}`, () => (network.cut(any), () => network.heal(any))];
      case 1:
        return [`cable of ${agent.name}`, () => (network.cut(agent.name), () => network.heal(agent.name))];
      case 2:
        return this.#split(any === other ? agent.name : any, other);
      case 3:
        return [`slow ${any}`, () => (network.slow(any, true), () => network.slow(any, false))];
      case 4:
      case 5:
        return [`power of ${manager.name}`, () => (manager.crash(), () => this.#world.run(manager.start()))];
      case 6:
        return [`restart of ${manager.name}`, () => this.#restart(manager)];
      case 7:
        return [`crash of ${agent.name}`, () => (agent.crash(), () => agent.start())];
      case 8:
        return [`power of ${agent.name}`, () => (agent.powerOff(), () => agent.start())];
      case 9:
        return [`restart of ${agent.name}`, () => this.#restart(agent)];
      case 10:
        return [`freeze of ${any}`, () => this.#freeze(any)];
      case 11:
        return this.#slowDisk(between(this.#random, 0, 1) === 0 ? manager : agent);
      case 12:
        return between(this.#random, 0, 1) === 0
          ? this.#blackout()
          : [`lost disk of ${agent.name}`, () => (agent.loseDisk(), () => agent.start())];
      case 13:
        return [`demotion of ${manager.name}`, () => this.#demote(manager)];
      case 14:
        return [
          `reboot of ${agent.name}`,
          () => this.#restart({ stop: () => agent.shutDown(), start: () => agent.start() }),
        ];
      default:
        return [`exit on ${agent.name}`, () => (this.#exit(agent.name), () => {})];
    }
  }

  #split(a: string, b: string): readonly [string, Fault] {
    const { network } = this.#world;
    return [`split ${a} ${b}`, () => (network.split(a, b), () => network.join(a, b))];
  }

  /** A graceful stop takes time; the new process waits for the old one. */
  #restart(host: { stop(): Promise<void>; start(): Promise<void> | void }): () => void {
    this.#stopping += 1;
    const stopped = host.stop().finally(() => {
      this.#stopping -= 1;
    });
    this.#world.run(stopped);
    return () => this.#world.run(stopped.then(() => host.start()));
  }

  #slowDisk(host: { readonly name: string; slowDisk(slow: boolean): void }): readonly [string, Fault] {
    return [`slow disk of ${host.name}`, () => (host.slowDisk(true), () => host.slowDisk(false))];
  }

  /**
   * Demotes and promotes a powered-off manager. It may return before, between or after the changes.
   */
  #demote(manager: ManagerHost): () => void {
    const { clock, client } = this.#world;
    manager.crash();
    clock.timer(between(this.#random, 0, 3_000), () => void client.setRole(manager.name, 'worker'));
    clock.timer(between(this.#random, 0, 8_000), () => void client.setRole(manager.name, 'manager'));
    return () => this.#world.run(manager.start());
  }

  #freeze(name: string): () => void {
    const { managers, agents } = this.#world;
    const clock = [...managers, ...agents].find((host) => host.name === name)?.clock;
    clock?.freeze();
    return () => clock?.thaw();
  }

  /** The whole site loses power; rare. */
  #blackout(): readonly [string, Fault] {
    const { managers, agents } = this.#world;
    if (between(this.#random, 0, 2) > 0) return ['nothing', () => () => {}];
    const begin = () => {
      for (const manager of managers) manager.crash();
      for (const agent of agents) agent.powerOff();
      return () => {
        for (const manager of managers) this.#world.run(manager.start());
        for (const agent of agents) agent.start();
      };
    };
    return ['blackout', begin];
  }

  #exit(host: string): void {
    const executor = this.#world.agents.find(({ name }) => name === host)?.executor;
    const running = executor?.running() ?? [];
    if (running.length > 0) executor?.exit(pick(this.#random, running), between(this.#random, 0, 1));
  }
}

function hitsManager(name: string): boolean {
  return /\bm\d/.test(name) && !name.startsWith('slow');
}

function pick<T>(random: Random, from: readonly T[]): T {
  const at = between(random, 0, from.length - 1);
  const picked = from[at];
  if (picked === undefined) throw new Error('nothing to pick from');
  return picked;
}
