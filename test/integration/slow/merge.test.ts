/** Several files must give the same specs and builds as the one that Compose makes of them. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import * as fc from 'fast-check';
import { afterAll, describe, expect, test } from 'vitest';
import { buildShape, fileShape } from '../../../src/stack/file/schema.ts';
import { loadStack, planBuilds, planStack } from '../../../src/stack/index.ts';
import { cleanTarget } from '../../../src/stack/names.ts';
import { composeProgram } from '../../support/compose.ts';
import { isAll } from '../../support/tier.ts';
import { canOverride, forms } from '../merge-forms.ts';

const compose = composeProgram();
const cwd = mkdtempSync(join(tmpdir(), 'tsc-merge-'));
afterAll(() => rmSync(cwd, { recursive: true }));
writeFileSync(join(cwd, 'one.env'), 'A=one\nONE=1');
writeFileSync(join(cwd, 'two.env'), 'A=two\nTWO=2');

/** What each file says of one key of one service. */
type Case = readonly [key: string, values: readonly unknown[]];

const stored = { dev: { file: 'one.env' }, test: { file: 'one.env' }, prod: { file: 'two.env' } };
const sections = {
  networks: { default: {}, proxy: {} },
  volumes: { dev: {}, prod: {} },
  secrets: stored,
  configs: stored,
};
const later = (key: string) => forms[key].filter((value) => canOverride(key, value));
const reset = 'RESET';

/** Returns the files to name. With `extends`, each file extends the one before. */
function writeFiles(cases: readonly Case[], how: string): string[] {
  const files = cases[0][1].map((_, layer) => {
    const services = cases.map(([key, values], at) => {
      const name = `s${at}`;
      const own = key.split('.').reduceRight((inner, word) => ({ [word]: inner }), values[layer]);
      const parent = how === 'extends' && { extends: { file: `${layer - 1}.yaml`, service: name } };
      const entry = JSON.stringify({ ...(layer === 0 ? { image: name } : parent), ...own });
      return [name, JSON.parse(entry.replaceAll('SERVICE', name))];
    });
    const all = { db: { image: 'db' }, cache: { image: 'cache' }, ...Object.fromEntries(services) };
    const text = JSON.stringify({ services: all, ...sections }, null, 1);
    writeFileSync(join(cwd, `${layer}.yaml`), text.replaceAll(`"${reset}"`, '!reset null'));
    return `${layer}.yaml`;
  });
  return how === 'extends' ? files.slice(-1) : files;
}

function runCompose(files: readonly string[]): string {
  const args = ['-p', 'app', '--profile', 'on', ...files.flatMap((file) => ['-f', file]), 'config', '--no-normalize'];
  writeFileSync(join(cwd, 'merged.yaml'), execFileSync(compose, args, { cwd, env: { HOME: cwd }, stdio: 'pipe' }));
  return 'merged.yaml';
}

const asSet = (items: readonly unknown[]) => new Set(items.map((item) => JSON.stringify(item)));

/** What a deploy makes of each service, without what Compose only prints in another way. */
async function read(files: readonly string[]): Promise<Map<string, unknown>> {
  const loaded = await loadStack({ files, cwd, environment: {}, profiles: ['on'] });
  const { services } = await planStack('app', loaded);
  const builds = planBuilds('app', loaded);
  const results = services.map(({ key, spec }) => {
    const { depends_on: needs = [], links } = loaded.file.services[key];
    const { ContainerSpec: container, Resources } = spec.TaskTemplate;
    for (const mount of container.Mounts ?? []) mount.Target = cleanTarget(mount.Target);
    for (const { File } of container.Secrets ?? []) File.Name = File.Name.replace('/run/secrets/', '');
    container.Mounts?.sort((a, b) => a.Target.localeCompare(b.Target));
    container.Hosts = asSet(container.Hosts ?? []);
    spec.TaskTemplate.Resources = { Limits: {}, Reservations: {}, ...Resources };
    // Compose prints a list with conditions, which give another label. `waits` compares them.
    delete spec.Labels['tscluster.depends-on'];
    delete spec.Labels['stack.tscluster.stops-before'];
    const waits = Array.isArray(needs)
      ? Object.fromEntries(needs.map((name) => [name, { condition: 'service_started', required: true }]))
      : Object.fromEntries(Object.entries(needs).map(([name, need]) => [name, { required: true, ...need }]));
    const built = builds.find(({ services }) => services.includes(key));
    const build = built && {
      ...built,
      args: asSet(Object.entries(built.args).map((pair) => pair.join('='))),
      options: asSet(built.options),
      secrets: asSet(built.secrets),
      ssh: asSet(built.ssh.map((text) => text.replace(': ', '='))),
    };
    return [key, { spec, waits, links: links ?? [], build }] as const;
  });
  return new Map(results);
}

/** The differences that the forms can give. Each has a test below. */
function isKnownToDiffer([key, values]: Case, how: string): boolean {
  if (how === 'extends' && values[2] === values[0] && values[2] !== values[1]) return true;
  return key === 'gpus' && values[0] === 'all' && values[1] !== reset;
}

async function findDifferences(all: readonly Case[], how: string) {
  const cases = all.filter((one) => !isKnownToDiffer(one, how));
  const files = writeFiles(cases, how);
  const [ours, theirs] = [await read(files), await read([runCompose(files)])];
  expect(ours.size).toBeGreaterThan(0.9 * cases.length);
  return cases
    .map((one, at) => ({ case: JSON.stringify(one), ours: ours.get(`s${at}`), theirs: theirs.get(`s${at}`) }))
    .filter((one) => !isDeepStrictEqual(one.ours, one.theirs));
}

test('each key of Compose that has an effect has its forms', () => {
  const service = fileShape.keys.services.value;
  const keysOf = ({ keys }, prefix: string) =>
    Object.keys(keys)
      .filter((key) => !['anything', 'refused'].includes(keys[key].kind) && !/^(x-|extends$)/.test(key))
      .map((key) => prefix + key);
  const keys = [
    ...keysOf(service, ''),
    ...keysOf(service.keys.deploy, 'deploy.'),
    ...keysOf(buildShape.shapes[1], 'build.'),
  ];
  expect(keys.filter((key) => !Object.keys(forms).some((one) => `${one}.`.startsWith(`${key}.`)))).toEqual([]);
});

describe.skipIf(!compose)('as in Compose', () => {
  test('each form of a key merges with each', async () => {
    const cases = Object.entries(forms).flatMap(([key, values]) =>
      values.flatMap((base) =>
        [...later(key), ...(key === 'image' ? [] : [reset])].map((other): Case => [key, [base, other]]),
      ),
    );
    expect(await findDifferences(cases, 'files')).toEqual([]);
  });

  const seeds = Array.from({ length: isAll ? 10 : 1 }, (_, at) => at + 1);
  test.each(seeds.flatMap((seed) => ['files', 'extends'].map((how) => ({ how, seed }))))(
    'three values of each key merge by $how, seed $seed',
    async ({ how, seed }) => {
      const cases = Object.entries(forms).map(([key, values]) =>
        fc.tuple(
          fc.constant(key),
          fc.tuple(...[values, later(key), later(key)].map((some) => fc.constantFrom(...some))),
        ),
      );
      expect(
        await findDifferences((await fc.sample(fc.tuple(...cases), { seed, numRuns: 2, unbiased: true })).flat(), how),
      ).toEqual([]);
    },
  );
});

const at = (target: string) => ({ source: 'dev', target });

/** As the reference lists them: key, base, override, result. */
const differences = [
  ['networks.default.aliases', ['one'], ['two'], ['two']],
  ['ports', ['80:81'], ['80:82'], [{ target: 82 }]],
  ['secrets', [at('one')], [at('two')], [at('two')]],
  ['configs', [at('one'), at('two')], ['prod'], [at('two'), { source: 'prod' }]],
  ['gpus', 'all', [{ count: 1 }], [{ count: '1' }]],
] as const;

const load = async (files: readonly string[]) => (await loadStack({ files, cwd, environment: {} })).file;

test.skipIf(!compose).each(differences)(
  '%s merges as in the releases, unlike in Compose',
  async (key, base, other, result) => {
    const files = writeFiles([[key, [base, other]]], 'files');
    const valueIn = ({ services }) => key.split('.').reduce((value, word) => value[word], services.s0);
    expect(valueIn(await load(files))).toMatchObject(result);
    expect(valueIn(await load([runCompose(files)]))).not.toMatchObject(result);
  },
);

test.skipIf(!compose)(
  "with extends, a service's own value wins even if its base's base has it, unlike in Compose",
  async () => {
    const files = writeFiles([['environment', [['A=own'], ['A=base'], ['A=own']]]], 'extends');
    expect((await load(files)).services.s0.environment).toEqual({ A: 'own' });
    expect((await load([runCompose(files)])).services.s0.environment).toEqual({ A: 'base' });
  },
);

test.each(['networks', 'volumes', 'secrets', 'configs'])('a later file replaces single keys of %s', async (section) => {
  const entries = [{ name: 'kept', labels: { a: '1' } }, { labels: ['b=2'] }];
  for (const [layer, one] of entries.entries())
    writeFileSync(join(cwd, `${layer}.yaml`), JSON.stringify({ [section]: { one } }));
  expect((await load(['0.yaml', '1.yaml']))[section].one).toEqual({ name: 'kept', labels: { b: '2' } });
});

test.each(['files', 'extends'])('a list by %s keeps the wait for a migration, and two lists add none', async (how) => {
  const migration = { db: { condition: 'service_completed_successfully' } };
  const files = writeFiles(
    [migration, ['db']].map((base) => ['depends_on', [base, ['cache']]]),
    how,
  );
  const { services } = await planStack('app', await loadStack({ files, cwd, environment: {} }));
  const [, db, ...others] = services.map(({ spec }) => spec);
  expect(db.TaskTemplate.RestartPolicy).toEqual({ Condition: 'on-failure' });
  expect(others.map(({ Labels }) => Labels['tscluster.depends-on'])).toEqual([
    'app_cache=service_started,app_db=service_completed_successfully',
    undefined,
  ]);
});
