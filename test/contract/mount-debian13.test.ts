/** Images and volumes with the `mount` of Debian 13, which prefers the kernel's new interface. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { withRootfs } from '../../src/worker/storage/rootfs.ts';
import { run } from '../../src/worker/system/run.ts';
import { buildImage, busyboxFiles, pushImage } from '../fixtures/images.ts';
import { debian13Path, lacksDebian13 } from '../support/debian13.ts';
import { makeTask, startContainerdHost } from './containerd-host.ts';

describe.skipIf(lacksDebian13())("with Debian 13's mount", async () => {
  process.env['PATH'] = debian13Path();

  test('the daemon starts that version', async () => {
    expect(await run('mount', ['--version'])).toContain('util-linux 2.41');
  });

  test('the most layers that an image may have are mounted, also after millions of snapshots', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'tsc-layers-'));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    const layers = Array.from({ length: 256 }, (_, at) => join(directory, 'snapshots', `${10_000_000 + at}`, 'fs'));
    for (const [at, layer] of layers.entries()) {
      mkdirSync(layer, { recursive: true });
      writeFileSync(join(layer, `${at}`), '');
    }
    const mount = { type: 'overlay', source: 'overlay', options: ['index=off', `lowerdir=${layers.join(':')}`] };
    expect(await withRootfs([mount], join(directory, 'scratch'), async (root) => readdirSync(root))).toHaveLength(256);
  });

  test('an image of 127 layers runs as its user, and fills a volume', async () => {
    const host = await startContainerdHost();
    onTestFinished(() => host.close());
    const layers = Array.from({ length: 126 }, (_, at) => ({ [`/data/${at}`]: { file: '' } }));
    const config = { User: 'www-data', Volumes: { '/data': {} } };
    const image = buildImage({ files: busyboxFiles(), layers, config });
    await pushImage(`http://${host.registry}`, 'library/busybox:latest', image);
    const task = makeTask({ Command: ['sh', '-c', 'exit $(($(id -u) + $(ls /data | wc -l)))'] });
    const controller = host.executor().controller(task, { secret: () => undefined, config: () => undefined });
    const never = new AbortController().signal;
    await controller.prepare(never);
    await controller.start(never);
    expect(await controller.wait(never)).toMatchObject({ exitCode: 33 + 126 });
    await controller.remove();
  });

  await import('./quick/volumes.test.ts');
});
