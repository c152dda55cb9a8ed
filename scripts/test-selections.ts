/** The runs of vitest behind each name that `scripts/test.ts` takes. */
import { readdirSync, readFileSync } from 'node:fs';
import { installedPath } from '../src/lib/installation.ts';
import { appsInCi, e2eOutsideCi, type Tier } from '../test/support/tier.ts';

export interface Run {
  /** The arguments of vitest. */
  readonly args: readonly string[];
  /** By default the files of both. */
  readonly tier?: Tier;
  /** With every case, not only those of CI. */
  readonly isAll?: true;
  /** By default the Node.js that the packages carry. A checkout and the npm package use any. */
  readonly node?: 'own' | 'newest';
}

/** Selects what CI runs of these projects after `npm test`. */
function selectRest(...projects: readonly string[]): Run {
  return { tier: 'rest', args: projects.map((name) => `--project=${name}`) };
}

function repeatOnOtherNodes(run: Run): readonly Run[] {
  return [
    { ...run, node: 'own' },
    { ...run, node: 'newest' },
  ];
}

const quick: Run = { tier: 'quick', args: [] };
/** A whole cluster from the bundle, the command line from the sources, and the streams that differ by version. */
const brief: Run = {
  tier: 'quick',
  args: ['integration/dev.test', 'src/cli/run.test', 'src/api/exec/', 'system/gather.test'],
};

function listTestFiles(folder: string): readonly string[] {
  return readdirSync(installedPath(folder))
    .filter((name) => name.endsWith('.test.ts'))
    .map((name) => `${folder}/${name}`);
}

/** Says whether the file runs an earlier release, and has cases that CI leaves out. */
function hasUpgradesOutsideCi(file: string): boolean {
  const text = readFileSync(installedPath(file), 'utf8');
  return text.includes('/previous-version.ts') && /\bisAll\b/.test(text);
}

const upgrades = ['test/e2e', 'test/releases']
  .flatMap(listTestFiles)
  .filter((file) => hasUpgradesOutsideCi(file) && !e2eOutsideCi.includes(file));

const appsOutsideCi = listTestFiles('test/apps').filter((file) => !appsInCi.includes(file));

export const selections: Readonly<Record<string, readonly Run[]>> = {
  quick: [quick],
  ci: [{ tier: 'rest', args: [] }, ...repeatOnOtherNodes(brief)],
  'ci-code': [selectRest('sim', 'isolated'), ...repeatOnOtherNodes(brief)],
  'ci-e2e': [selectRest('contract', 'contract-debian13', 'e2e')],
  'ci-apps': [selectRest('failovers', 'apps')],
  features: [{ args: [...e2eOutsideCi, ...appsOutsideCi], isAll: true }],
  upgrades: [{ args: upgrades, isAll: true }],
  all: [{ args: [], isAll: true }, ...repeatOnOtherNodes(quick)],
};
