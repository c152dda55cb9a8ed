/** A cluster whose database has data on a1, a user's shell, and the faults that a remedy must end. */
import { expect, vi } from 'vitest';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
import type { NetworkProblem } from '../../src/model/node.ts';
import type { Problem, RemedyStep } from '../../src/model/problem.ts';
import { createAuthority } from '../../src/pki/root.ts';
import { type ClusterFacts, factsOf } from '../../src/problems/facts.ts';
import { problemsOf } from '../../src/problems/index.ts';
import { BackupRun } from './backup-run.ts';
import { Shell } from './shell.ts';
import { Workload } from './workload.ts';

const root = createAuthority(new VirtualClock().now());

export class Scene extends BackupRun {
  readonly shell = new Shell(this.world);
  /** By image: the exit code with which its containers end at once. */
  readonly exits = new Map([
    ['bad', 1],
    ['once', 0],
  ]);
  /** What the receivers of messages and pings answer. */
  status = 200;
  /** Adds what only a real host could measure or know. */
  amend = (facts: ClusterFacts) => facts;

  static async make(): Promise<Scene> {
    // It would end jobs by chance. Here only `exits` ends a container.
    const workload = vi.spyOn(Workload.prototype, 'start').mockReturnValue();
    const scene = new Scene(2, 5, { root });
    workload.mockRestore();
    for (const manager of scene.world.managers)
      manager.internet = (clock) => ({
        repositoryOf: () => scene.repository.open(clock),
        addresses: async () => [],
        async send({ body }) {
          if (body !== undefined) scene.#receive(JSON.parse(body).text);
          return { status: scene.status, body: '', header: () => undefined };
        },
      });
    await scene.world.setUp();
    await scene.deploy('db', ['data'], 'a1');
    scene.#endContainers();
    return scene;
  }

  #receive(text: string): void {
    if (this.status !== 200) return this.world.silence.refused();
    this.messages.push(text);
    this.world.silence.heard(text);
  }

  #endContainers(): void {
    const hasStore = this.world.managers.some(({ process }) => process !== undefined);
    for (const { executor } of hasStore ? this.world.agents : [])
      for (const id of executor.running()) {
        const image = this.view.get('task', id)?.spec.ContainerSpec.Image;
        const code = this.exits.get(image?.replace(':latest', ''));
        if (code === undefined) continue;
        executor.write(id, `exit ${code}`);
        executor.exit(id, code);
      }
    this.world.clock.timer(500, () => this.#endContainers());
  }

  /** Returns the output of the last one. */
  async sh(...lines: readonly string[]): Promise<string> {
    let output = '';
    for (const line of lines) output = await this.shell.ok(line);
    return output;
  }

  create(name: string, flags: string): Promise<string> {
    return this.sh(`service create -d --no-resolve-image --name ${name} ${flags}`);
  }

  update(name: string, flags: string): Promise<string> {
    return this.sh(`service update -d --no-resolve-image ${flags} ${name}`);
  }

  runs(name: string, count = 1): Promise<void> {
    return this.until(`${name} runs`, () => this.nodesOf(name).length === count);
  }

  /** Where its containers run. */
  nodesOf(service: string): readonly string[] {
    const isIts = (id: string) => this.view.get('task', id)?.serviceName === service;
    return this.world.agents.flatMap(({ name, executor }) =>
      executor.running().flatMap((id) => (isIts(id) ? name : [])),
    );
  }

  /** The kernel kills each container of the service. */
  killForMemory(service: string): void {
    for (const { executor } of this.world.agents)
      for (const id of executor.running())
        if (this.view.get('task', id)?.serviceName === service) executor.exit(id, 137, 'out of memory');
  }

  async setUpBackups(): Promise<void> {
    await this.shell.ok('secret create offsite -', 'RESTIC_REPOSITORY=rest:https://backups.test\nRESTIC_PASSWORD=x\n');
    await this.sh('update --backup-to offsite --backup-keep 1d');
  }

  async setUpReceiver(flag = '--notify'): Promise<void> {
    await this.shell.ok('secret create hook -', 'https://chat.test/x');
    await this.sh(`update ${flag} hook`);
  }

  /** The node's agent reports these, and no others. */
  report(name: string, ...problems: readonly NetworkProblem[]): void {
    this.host(name).executor.networks.setProblems(problems);
  }

  /** For a state that no simulated host reaches. */
  async edit(table: string, id: string, change: (stored: object) => object): Promise<void> {
    const { store } = this.world.leader().process;
    this.world.run(store.transact((tx) => tx.update(table, { ...tx.get(table, id), ...change(tx.get(table, id)) })));
    await this.world.pass(500);
  }

  /** All clocks leap to this long after the simulator's. */
  leap(aheadMs: number): void {
    for (const host of [...this.world.managers, ...this.world.agents]) this.world.setClock(host, aheadMs);
  }

  /** The time of the leader, whose clock may be off. */
  readClock(): number {
    return this.world.leader().process.clock.now();
  }

  listProblems(): readonly Problem[] {
    const { name, process } = this.shell.host;
    const facts = factsOf(process.manager.backend, { nodeId: name, hostname: name }, process.clock.now());
    return problemsOf(this.amend(facts));
  }

  found(code: string): Problem | undefined {
    return this.listProblems().find((problem) => problem.code === code);
  }

  /** It looks twice a second, because the list is too costly for each step. */
  async waitFor(what: string, holds: () => unknown, limitMs = 180_000): Promise<void> {
    for (let waitedMs = 0; !holds(); waitedMs += 500) {
      if (waitedMs > limitMs) expect.fail(`not after ${limitMs} ms: ${what}`);
      await this.world.pass(500);
    }
  }

  /** Runs a printed command, which has to succeed. Returns its output. */
  async follow({ on, run }: RemedyStep): Promise<string> {
    if (run.startsWith('tscluster ')) return this.sh(run);
    const host = [...this.world.agents, ...this.world.managers].find(({ name }) => name === on) ?? expect.fail(on);
    expect(run).toMatch(/^systemctl (re)?start tscluster$/);
    if (run.includes('restart')) host.crash();
    this.world.run(Promise.resolve(host.start()));
    return '';
  }

  /** `Files` has checked every container against the last write, and no row allows other files. */
  async expectData(): Promise<void> {
    await this.runs('db');
    await this.world.pass(100);
    expect([this.world.files.hasOneHistory('data'), this.world.files.holdersOf('data').length]).toEqual([true, 1]);
  }
}
