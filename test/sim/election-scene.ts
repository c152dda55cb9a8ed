/**
 * Three managers and a worker, with the stack `shop` on one node. The leader is m1, and the user is
 * logged in to m2. A container of the image `once` exits with 0 after half a second.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import Docker from 'dockerode';
import { expect, vi } from 'vitest';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
import { createAuthority } from '../../src/pki/root.ts';
import { containerId } from '../../src/tasks/container-id.ts';
import { makeMember, writeArchive } from '../support/tar-archives.ts';
import type { AgentHost } from './agent-host.ts';
import { BackupRun } from './backup-run.ts';
import { HostBlobs } from './blobs.ts';
import { Shell } from './shell.ts';
import { Workload } from './workload.ts';

const root = createAuthority(new VirtualClock().now());

export class ElectionScene extends BackupRun {
  readonly shell = new Shell(this.world);
  /** `SERVICE IMAGE` of each container that has started since the leader's loss. */
  readonly started: string[] = [];
  /** The node of the stack. */
  node: AgentHost;

  static async make(seed: number, nodeName: string): Promise<ElectionScene> {
    // It would end containers by chance.
    using _ = vi.spyOn(Workload.prototype, 'start').mockReturnValue();
    const scene = new ElectionScene(seed, 4, {
      root,
      size: { managers: 3, agents: 4 },
      hasAgentOnEachManager: true,
      changesDataPath: false,
    });
    scene.node = scene.host(nodeName);
    await scene.#setUp();
    return scene;
  }

  async #setUp(): Promise<void> {
    const { world, node } = this;
    // These tests write and read the files themselves.
    world.files.step = () => {};
    world.files.isLatest = () => true;
    world.files.started = ({ id, serviceName, spec }, { executor }) => {
      const { Image } = spec.ContainerSpec;
      this.started.push(`${serviceName} ${Image}`);
      if (Image.startsWith('once:')) world.clock.timer(500, () => executor.exit(id, 0));
    };
    node.executor.connect = async () => ({ ...answerWith(Buffer.from('pong')), destroy: () => {} });
    node.executor.copies = {
      start: async () => ({
        ...answerWith(writeArchive([makeMember('file', 'motd', { content: 'hello' })])),
        stat: { mode: 0o100644, size: 5, changedAt: 0, linkTarget: '' },
      }),
    };
    for (const manager of world.managers) {
      manager.blobs = new HostBlobs(world);
      manager.internet = (clock) => ({ repositoryOf: () => this.repository.open(clock), addresses: async () => [] });
      world.run(manager.start());
      const hasStarted = () => manager.process && world.leader()?.process.store.view.cluster();
      await world.until(() => (hasStarted() ? undefined : `${manager.name} starts`), 60_000);
    }
    for (const agent of world.agents) agent.start();
    await this.until('all have joined', () => world.calm);
    await world.pass(1_000);
    this.shell.manager = world.managers[1];
    this.write('pw', 'first');
    await this.sh('node update --availability pause m1');
    await this.deployShop(1);
    node.volumes.disk.contents.set('shop_data', 'rows');
    node.executor.write(this.findTask('shop_db'), 'ready to serve\n');
  }

  sh(line: string, stdin?: string): Promise<string> {
    return this.shell.ok(line, stdin);
  }

  /** Runs a program that sends the requests of Docker's client. */
  docker<T>(program: (docker: Docker) => Promise<T>): Promise<T> {
    return this.shell.serve((socketPath) => program(new Docker({ socketPath })));
  }

  write(name: string, content: string | Buffer): void {
    writeFileSync(join(this.shell.dir, name), content);
  }

  deployShop(tag: number): Promise<string> {
    const deploy = {
      placement: { constraints: [`node.hostname==${this.node.name}`] },
      update_config: { monitor: '1s' },
      rollback_config: { monitor: '1s' },
    };
    const depends_on = { migrate: { condition: 'service_completed_successfully' } };
    const services = {
      db: { image: 'store:1', volumes: ['data:/data'], deploy },
      migrate: { image: `once:${tag}`, restart: 'no', deploy },
      web: { image: `web:${tag}`, secrets: ['pw'], 'x-drain-delay': '0s', depends_on, deploy },
    };
    this.write('compose.yaml', JSON.stringify({ services, volumes: { data: {} }, secrets: { pw: { file: 'pw' } } }));
    return this.sh('stack deploy --resolve-image never --wait shop');
  }

  /** Lists `SERVICE IMAGE` of each container that runs, sorted. */
  listRunning(): readonly string[] {
    const tasks = this.world.agents.flatMap(({ executor, programs }) =>
      executor.running().map((id) => programs.starts.get(id).task),
    );
    return tasks.map(({ serviceName, spec }) => `${serviceName} ${spec.ContainerSpec.Image}`).sort();
  }

  findTask(service: string): string {
    const { executor, programs } = this.node;
    return executor.running().find((id) => programs.starts.get(id).task.serviceName === service) ?? expect.fail();
  }

  findContainer(service: string): string {
    return containerId(this.findTask(service));
  }

  /** Returns the files of a volume on the stack's node, or on another. */
  read(volume: string, node = this.node): string | undefined {
    return node.volumes.disk.contents.get(volume);
  }

  /** The daemon of the leader is killed and returns after a second, or its cable is cut for good. */
  loseLeader(how: 'kill' | 'cut'): void {
    const leader = this.world.leader();
    expect(leader.name).toBe('m1');
    this.started.length = 0;
    if (how === 'cut') return this.world.network.cut(leader.name);
    leader.agent.crash();
    this.world.clock.timer(1_000, () => leader.agent.start());
  }

  /** The store of the manager that the user asks: a leader that is cut off still believes in its own. */
  override get view() {
    return this.world.managers[1].process?.store.view ?? super.view;
  }
}

function answerWith(bytes: Buffer) {
  return { output: Readable.from([bytes]), write: async () => {}, end: () => {} };
}
