import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { assignedDevices, type CdiDevice, cdiDevices, gpusOf, partsOf } from './cdi.ts';

const folder = mkdtempSync(join(tmpdir(), 'tsc-cdi-'));
const broken: string[] = [];
let devices: ReadonlyMap<string, CdiDevice>;

/** /dev/null stands for a GPU: every machine has it. */
beforeAll(async () => {
  const node = (path: string) => ({ containerEdits: { deviceNodes: [{ path, hostPath: '/dev/null' }] } });
  writeFileSync(
    join(folder, 'nvidia.yaml'),
    `cdiVersion: 0.6.0
kind: nvidia.com/gpu
containerEdits:
  env: [NVIDIA_VISIBLE_DEVICES=void]
  mounts: [{ hostPath: /usr/lib/libcuda.so, containerPath: /usr/lib/libcuda.so }]
  hooks: [{ hookName: createContainer, path: /usr/bin/nvidia-cdi-hook, args: [update] }]
devices: ${JSON.stringify([
      { name: '0', ...node('/dev/nvidia0') },
      { name: 'GPU-abc', ...node('/dev/nvidia0') },
      { name: '1', ...node('/dev/nvidia1') },
      { name: 'all', ...node('/dev/nvidia0') },
    ])}`,
  );
  writeFileSync(join(folder, 'bad.json'), '{"kind": 1}');
  devices = await cdiDevices((path) => broken.push(path), [join(folder, 'missing'), folder]);
});
afterAll(() => rmSync(folder, { recursive: true }));

test('a node has each GPU of its files once; a file that makes no sense is left out', () => {
  const named = (Value: string) => ({ NamedResourceSpec: { Kind: 'GPU', Value } });
  expect(gpusOf(devices)).toEqual([named('nvidia.com/gpu=0'), named('nvidia.com/gpu=1')]);
  expect(broken).toEqual([join(folder, 'bad.json')]);
});

const saved = 'kind: a.test/b\ndevices:\n  - name: ü\n';

test.each([
  ['with CR', saved.replaceAll('\n', '\r'), 'a.yaml has a CR without LF in line 1'],
  ['in UTF-16', Buffer.from(`\ufeff${saved}`, 'utf16le'), 'a.test/b=ü'],
  ['in Latin-1', Buffer.from(saved, 'latin1'), 'is not UTF-8'],
  ['with a comment in Latin-1', Buffer.from(saved.replace('ü', 'u # ü'), 'latin1'), 'a.yaml is not UTF-8'],
  ['from a web page', `\`\`\`\n${saved}`, 'line 1 has a Markdown fence'],
  ['with many keys', saved + Array.from({ length: 60_000 }, (_, at) => `k${at}:\n`).join(''), 'a.test/b=ü'],
  ['that is too deep', '['.repeat(20_000), 'at most 100 levels deep'],
  ['that is too large', '#'.repeat(2 ** 20 + 1), 'at most 1 MiB'],
])('a file %s gives its devices or the cause', async (_, content, result) => {
  const own = mkdtempSync(join(folder, 'saved-'));
  writeFileSync(join(own, 'a.yaml'), content);
  const reasons: string[] = [];
  const found = await cdiDevices((_path, reason) => reasons.push(reason), [own]);
  expect([...found.keys(), ...reasons]).toEqual([expect.stringContaining(result)]);
});

test.each([
  ['GPU', 'nvidia.com/gpu=1', ['nvidia.com/gpu=1']],
  ['GPU', 'GPU-abc', ['nvidia.com/gpu=GPU-abc']],
  ['nvidia.com/gpu', '0', ['nvidia.com/gpu=0']],
  ['SSD', 'fast', []],
])('a task that was assigned %s=%s gets that very device', (Kind, Value, expected) => {
  expect(assignedDevices([{ NamedResourceSpec: { Kind, Value } }], devices)).toEqual(expected);
});

test('a container gets what all devices of the file need once, and what its own need', async () => {
  const parts = await partsOf(['nvidia.com/gpu=0', 'nvidia.com/gpu=1'], devices);
  expect(parts).toMatchObject({
    devices: [{ path: '/dev/nvidia0', type: 'c', major: 1, minor: 3 }, { path: '/dev/nvidia1' }],
    rules: [{ allow: true, type: 'c', major: 1, minor: 3, access: 'rwm' }, {}],
    env: ['NVIDIA_VISIBLE_DEVICES=void'],
    mounts: [{ destination: '/usr/lib/libcuda.so', options: ['rbind', 'ro', 'nosuid', 'nodev'] }],
    hooks: { createContainer: [{ path: '/usr/bin/nvidia-cdi-hook', args: ['update'] }] },
  });
  await expect(partsOf(['nvidia.com/gpu=7'], devices)).rejects.toThrow('unresolvable CDI devices nvidia.com/gpu=7');
});
