import { expect, test } from 'vitest';
import { linesOf } from './deploy/notices.ts';
import { loadStack, planStack } from './index.ts';

async function plan(needed: unknown, profiles: readonly string[] = []) {
  const services = {
    web: { image: 'web', depends_on: needed },
    migrate: { image: 'web' },
    seed: { image: 'web', profiles: ['demo'] },
  };
  const readStdin = async () => Buffer.from(JSON.stringify({ services }));
  const loaded = await loadStack({ files: ['-'], cwd: import.meta.dirname, environment: {}, profiles, readStdin });
  const { spec } = (await planStack('st', loaded)).services.find((one) => one.spec.Name === 'st_web');
  return { labels: spec.Labels, lines: linesOf(loaded.notices).first.filter((line) => line.startsWith('WARNING')) };
}

test.each([false, '${NEEDED:-false}'])(
  'required: %s adds a label, and leaves the label of the conditions',
  async (required) => {
    const needed = { migrate: { condition: 'service_healthy', required: true }, seed: { required } };
    const { labels, lines } = await plan(needed, ['demo']);
    expect(labels).toMatchObject({
      'tscluster.depends-on': 'st_migrate=service_healthy,st_seed=service_started',
      'tscluster.depends-on.optional': 'st_seed',
    });
    expect(lines).toEqual([]);
  },
);

test.each([
  [{ migration: {} }, 'without migration, which is no service of the file. Did you mean migrate?'],
  [['cache'], 'without cache, which is no service of the file. Correct that name'],
  [{ seed: {} }, 'without seed, whose profile is not active. Pass --profile demo'],
])('the missing dependency %j gets a warning', async (needed, text) => {
  expect((await plan(needed)).lines).toEqual([expect.stringContaining(text)]);
});

test('an optional dependency may be missing', async () => {
  const { labels, lines } = await plan({ seed: { required: false } });
  expect([lines, Object.keys(labels).filter((name) => name.includes('depends-on'))]).toEqual([[], []]);
});
