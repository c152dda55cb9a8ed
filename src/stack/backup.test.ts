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

async function planMounts(mounts: string) {
  const readStdin = async () =>
    Buffer.from(`services:\n  db: { image: db, volumes: [${mounts}] }\nvolumes:\n  data:\n`);
  const loaded = await loadStack({ files: ['-'], cwd: import.meta.dirname, environment: {}, readStdin });
  return (await planStack('st', loaded)).services[0].spec;
}

const bind = (target: string, value: string) => `{ type: bind, source: /srv, target: ${target}, x-backup: ${value} }`;

test("the binds with x-backup: false are in the service's label", async () => {
  const { Labels } = await planMounts([bind('/b', 'false'), bind('/c', 'true'), bind('/a/', '"false"')].join());
  expect(Labels['tscluster.no-backup']).toBe('/a,/b');
  expect((await planMounts(bind('/c', 'true'))).Labels).not.toHaveProperty(['tscluster.no-backup']);
});

test.each([
  [bind('/a', 'live'), 'must be one of true, false'],
  ['{ type: volume, source: data, target: /a, x-backup: false }', 'write it under the top-level volumes'],
])('the mount %s is refused', async (mount, why) => {
  await expect(planMounts(mount)).rejects.toThrow(why);
});
