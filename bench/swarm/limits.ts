/** What no orchestrator can beat on this machine: containerd alone, and the disk alone. */
import { closeSync, constants, openSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { realClock } from '../../src/lib/real.ts';
import { Containerd } from '../../src/worker/containerd/client.ts';
import { ContainersService } from '../../src/worker/containerd/gen/containerd/containers.ts';
import { SnapshotsService } from '../../src/worker/containerd/gen/containerd/snapshots.ts';
import { OciRuntimes } from '../../src/worker/containerd/host/runtimes.ts';
import { taskLabel } from '../../src/worker/containerd/preparation.ts';
import { type NewContainer, Runtime } from '../../src/worker/containerd/runtime.ts';
import type { Host } from '../../test/e2e/hosts.ts';
import type { Ground } from './subject.ts';

/** Durable writes per second, one after the other, into blocks that the file already has. */
export function syncRate(host: Host): number {
  const path = join(host.dir, 'data/sync-probe');
  const file = openSync(path, constants.O_CREAT | constants.O_WRONLY | constants.O_DSYNC);
  const block = Buffer.alloc(512, 1);
  writeSync(file, block);
  let count = 0;
  for (const end = performance.now() + 1_000; performance.now() < end; count++)
    writeSync(file, block, 0, block.length, 0);
  closeSync(file);
  rmSync(path);
  return count;
}

/**
 * The ms in which containerd and an OCI runtime start `count` copies of a container that tscluster runs on
 * the leader's host. The copies have an empty network namespace and no log.
 */
export async function containerdAlone({ hosts, leader }: Ground, count: number, oci: string): Promise<number> {
  const namespace = leader.containerdNamespace;
  const containerd = new Containerd({ address: hosts.containerdSocket, namespace, clock: realClock });
  const runtime = new Runtime(containerd, realClock);
  try {
    const [original = ''] = await runtime.list(taskLabel);
    const copies = await copiesOf(containerd, original, { count, oci });
    const start = performance.now();
    await Promise.all(copies.map((copy) => runtime.create(copy).then(() => runtime.start(copy.id))));
    const ms = performance.now() - start;
    await Promise.all(copies.map(({ id, snapshotter }) => runtime.removeRecord(id, snapshotter)));
    return ms;
  } finally {
    containerd.close();
  }
}

async function copiesOf(
  containerd: Containerd,
  original: string,
  { count, oci }: { readonly count: number; readonly oci: string },
): Promise<readonly NewContainer[]> {
  const { container } = await containerd.call(ContainersService.get, { id: original });
  if (container?.spec === undefined) throw new Error('the leader runs no container to copy');
  const { image, snapshotter } = container;
  const { info } = await containerd.call(SnapshotsService.stat, { snapshotter, key: original });
  const spec = JSON.parse(Buffer.from(container.spec.value).toString()) as {
    linux: { namespaces: { type: string }[] };
  };
  const namespaces = spec.linux.namespaces.map(({ type }) => ({ type }));
  const common = {
    image,
    snapshotter,
    addFiles: async () => {},
    parent: info?.parent ?? '',
    labels: {},
    runtime: new OciRuntimes({ [oci]: oci }).get(oci),
  };
  return Array.from({ length: count }, (_, at) => {
    const id = `copy${at}`;
    const linux = { ...spec.linux, namespaces, sysctl: {}, cgroupsPath: `/${containerd.namespace}/${id}` };
    return { ...common, id, spec: { ...spec, linux }, stdin: '', stdout: '', stderr: '', terminal: false };
  });
}
