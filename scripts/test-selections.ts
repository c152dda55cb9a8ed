/** The run of vitest behind each name that `scripts/test.ts` takes. */
import { readdirSync, readFileSync } from 'node:fs';
import { installedPath } from '../src/lib/installation.ts';
import { appsInCi, e2eOutsideCi, failovers, type Tier } from '../test/support/tier.ts';

export interface Run {
  /** The arguments of vitest. */
  readonly args: readonly string[];
  /** By default the files of both. */
  readonly tier?: Tier;
  /** With every case, not only those of CI. */
  readonly isAll?: true;
  /** Upgrades start from three earlier releases, and not from each. */
  readonly hasFewReleases?: true;
}

/** Selects what CI runs of these projects after `npm test`. */
function selectRest(...projects: readonly string[]): Run {
  return { tier: 'rest', args: projects.map((name) => `--project=${name}`) };
}

function listTestFiles(folder: string): readonly string[] {
  return readdirSync(installedPath(folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.test.ts'))
    .map((name) => `${folder}/${name}`);
}

function readText(file: string): string {
  return readFileSync(installedPath(file), 'utf8');
}

/** Says whether the file runs an earlier release, and has cases that CI leaves out. */
function hasUpgradesOutsideCi(file: string): boolean {
  const text = readText(file);
  return text.includes('/previous-version.ts') && /\bisAll\b/.test(text);
}

const upgrades = ['test/e2e', 'test/releases']
  .flatMap(listTestFiles)
  .filter((file) => hasUpgradesOutsideCi(file) && !e2eOutsideCi.includes(file));

const appsOutsideCi = listTestFiles('test/apps').filter((file) => !appsInCi.includes(file));

const outsideCi = [...e2eOutsideCi, ...appsOutsideCi];

/** The files that follow pages of the manual. They are a part of their own, so an edit of a page costs only these. */
const guides = outsideCi.filter((file) => /\.md\b|\/(tutorial|workflow)\.ts'/.test(readText(file)));

/** The files that these selections run. Only vitest's configuration takes the failovers out of the first. */
export const testsOfCi = {
  'ci-e2e': ['test/contract', 'test/e2e'].flatMap(listTestFiles).filter((file) => !outsideCi.includes(file)),
  'ci-apps': [...appsInCi, ...failovers.filter((file) => !outsideCi.includes(file))],
};

export const selections: Readonly<Record<string, Run>> = {
  quick: { tier: 'quick', args: [] },
  ci: { tier: 'rest', args: [] },
  'ci-code': selectRest('sim', 'isolated'),
  'ci-e2e': selectRest('contract', 'contract-debian13', 'e2e'),
  'ci-apps': selectRest('failovers', 'apps'),
  guides: { args: guides, isAll: true },
  features: { args: outsideCi.filter((file) => !guides.includes(file)), isAll: true },
  upgrades: { args: upgrades, isAll: true, hasFewReleases: true },
  all: { args: [], isAll: true },
};
