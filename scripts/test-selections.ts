/** The run of vitest behind each name that `scripts/test.ts` takes. */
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
}

/** Selects what CI runs of these projects after `npm test`. */
function selectRest(...projects: readonly string[]): Run {
  return { tier: 'rest', args: projects.map((name) => `--project=${name}`) };
}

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

export const selections: Readonly<Record<string, Run>> = {
  quick: { tier: 'quick', args: [] },
  ci: { tier: 'rest', args: [] },
  'ci-code': selectRest('sim', 'isolated'),
  'ci-e2e': selectRest('contract', 'contract-debian13', 'e2e'),
  'ci-apps': selectRest('failovers', 'apps'),
  features: { args: [...e2eOutsideCi, ...appsOutsideCi], isAll: true },
  upgrades: { args: upgrades, isAll: true },
  all: { args: [], isAll: true },
};
