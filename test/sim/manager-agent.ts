/** An agent in the daemon of a manager. What happens to the host or the process happens to both. */
import { AgentHost } from './agent-host.ts';
import type { ManagerHost } from './manager-host.ts';
import type { World } from './world.ts';

export class ManagerAgent extends AgentHost {
  readonly #world: World;
  readonly #manager: ManagerHost;
  #isStopping = false;

  constructor(world: World, number: number, manager: ManagerHost) {
    super(world, number, manager.name);
    this.#world = world;
    this.#manager = manager;
    manager.agent = this;
  }

  override start(): void {
    super.start();
    this.clock?.tieTo(() => this.#manager.clock);
    if (!this.#manager.alive) this.#world.run(this.#manager.start());
  }

  override crash(): void {
    super.crash();
    if (!this.#isStopping) this.#manager.kill();
  }

  override powerOff(): void {
    super.powerOff();
    this.#manager.kill();
  }

  override slowDisk(slow: boolean): void {
    super.slowDisk(slow);
    this.#manager.disk.slow = slow;
  }

  /** As in the daemon, the agent stops first, and then the manager hands over. */
  override async stop(): Promise<void> {
    this.#isStopping = true;
    await super.stop();
    this.#isStopping = false;
    await this.#manager.stopManager();
  }
}
