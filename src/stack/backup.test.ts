import { expect, test } from 'vitest';
import { loadStack, planStack } from './index.ts';

async function plan(volume: string, environment = {}) {
  const text = `services:\n  db: { image: db, volumes: ["data:/d"] }\nvolumes:\n  data: { ${volume} }\n`;
  const readStdin = async () => Buffer.from(text);
  const loaded = await loadStack({ files: ['-'], cwd: import.meta.dirname, environment, readStdin });
  const [{ spec }] = (await planStack('st', loaded)).services;
  const [{ VolumeOptions }] = spec.TaskTemplate.ContainerSpec.Mounts;
  return VolumeOptions?.Labels?.['tscluster.backup'];
}

test.each([
  ['', undefined],
  ['x-backup: false', 'false'],
  ['x-backup: "false"', 'false'],
  ['x-backup: true', 'true'],
  ['x-backup: live', 'live'],
  ['x-backup: $MODE', 'live'],
  ['x-backup: false, external: true', 'false'],
])('a volume with %j gets the label %s', async (volume, label) => {
  expect(await plan(volume, { MODE: 'live' })).toBe(label);
});

test.each(['daily', 'no', '0', '{ keep: 7 }', '[false]', '[live]', '$MODE'])(
  'x-backup: %s is refused',
  async (value) => {
    await expect(plan(`x-backup: ${value}`, { MODE: 'daily' })).rejects.toThrow('must be one of true, false, live');
  },
);
