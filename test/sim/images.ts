/** A world whose hosts store blobs and fetch the images of their tasks, with a registry outside. */
import { buffer } from 'node:stream/consumers';
import { expect } from 'vitest';
import { pinnedDigest } from '../../src/images/cluster-images.ts';
import { ClusterError } from '../../src/lib/errors.ts';
import type { AssignedTask } from '../../src/model/messages/assignment.ts';
import { fromFirstSource } from '../../src/worker/executor/image-sources.ts';
import type { Dependencies } from '../../src/worker/executor/port.ts';
import { choosePlatform, hostPlatform, parseManifest, sha256 } from '../../src/worker/registry/manifest.ts';
import { HostBlobs } from './blobs.ts';
import { holds, push, type TestImage } from './pushes.ts';
import { World, type WorldOptions } from './world.ts';

export class ImageWorld extends World {
  readonly registry = new Map<string, Buffer>();
  registryRequests = 0;

  constructor(seed: number, options?: WorldOptions) {
    super(seed, options);
    for (const host of [...this.managers, ...this.agents]) host.blobs = new HostBlobs(this);
    for (const { executor, blobs } of this.agents) {
      const plain = executor.controller.bind(executor);
      executor.controller = (task, dependencies) => {
        const controller = plain(task, dependencies);
        const pull = (signal: AbortSignal) => this.#pull(blobs, task, dependencies, signal);
        return { ...controller, prepare: (signal) => pull(signal).then(() => controller.prepare(signal)) };
      };
    }
  }

  get backend() {
    return this.leader()?.process?.manager.backend ?? expect.fail('nobody leads');
  }

  get followers() {
    return this.managers.filter((host) => host !== this.leader());
  }

  /** Lets time pass until `work` has settled. */
  async finish<T>(work: Promise<T>): Promise<T> {
    let isDone = false;
    void Promise.allSettled([work]).then(() => (isDone = true));
    await this.reach('an answer', () => isDone);
    return work;
  }

  reach(what: string, isReached: () => boolean, limitMs = 90_000): Promise<void> {
    return this.until(() => (isReached() ? undefined : what), limitMs);
  }

  push(image: TestImage, reference = '1') {
    return this.finish(push(this.backend.images, image, reference));
  }

  publish({ body, blobs, digest }: TestImage): string {
    for (const blob of [body, ...blobs]) this.registry.set(sha256(blob), blob);
    return `nginx:1@${digest}`;
  }

  /** Creates or updates the service `web`, with one task on this node. */
  deploy(Image: string, node = 'a1') {
    const TaskTemplate = { ContainerSpec: { Image }, Placement: { Constraints: [`node.id==${node}`] } };
    const spec = { Name: 'web', Labels: {}, TaskTemplate, Mode: { Replicated: { Replicas: 1 } } };
    const known = this.backend.view.serviceByName('web');
    return this.finish(
      known === undefined
        ? this.backend.call('service.create', { spec })
        : this.backend.call('service.update', { id: known.id, version: known.meta.version, spec }),
    );
  }

  runs(image: string, node = 'a1'): Promise<void> {
    const { executor } = this.agents.find(({ name }) => name === node) ?? expect.fail(node);
    const imageOfTask = (id: string) => this.leader()?.process?.store.view.get('task', id)?.spec.ContainerSpec.Image;
    return this.reach(`${image} on ${node}`, () => executor.running().some((id) => imageOfTask(id) === image));
  }

  async copied(image: TestImage): Promise<void> {
    await this.reach('a copy on each manager', () => this.managers.every((host) => holds(host, image)));
    await this.pass(1_000);
  }

  async #pull(
    blobs: HostBlobs,
    { spec, imageCopy }: AssignedTask,
    { fromManagers }: Dependencies,
    signal: AbortSignal,
  ) {
    const top = pinnedDigest(spec.ContainerSpec.Image) ?? imageCopy?.digest;
    if (top === undefined) return;
    const walk = async (read: (blob: { digest: string }) => Promise<Buffer>, digest = top): Promise<void> => {
      const get = async (blob: { digest: string }) => {
        const bytes = blobs.get(blob.digest) ?? (await read(blob));
        if (sha256(bytes) !== blob.digest) this.fail(`a node got wrong bytes for ${blob.digest}`);
        blobs.own.set(blob.digest, bytes);
        return bytes;
      };
      const manifest = parseManifest(await get({ digest }), '');
      if (manifest.kind === 'index') return walk(read, choosePlatform(manifest.entries, hostPlatform('x64')).digest);
      await Promise.all([manifest.config, ...manifest.layers].map(get));
    };
    const fetch = fromManagers(top);
    await fromFirstSource(spec.ContainerSpec.Image, imageCopy, {
      managers: () => walk((blob) => fetch.whole(blob, signal, buffer)),
      registry: () =>
        walk(async ({ digest }) => {
          this.registryRequests += 1;
          return this.registry.get(digest) ?? Promise.reject(new ClusterError('unavailable', 'the registry is down'));
        }),
    });
  }
}
