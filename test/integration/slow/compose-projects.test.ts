/** Compose judges how generated projects are read. `test:release` plays 2,000 seeds. */
import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { isRecord } from '../../../src/lib/record.ts';
import { fileShape } from '../../../src/stack/file/schema.ts';
import { compareProject } from '../../compose/compare.ts';
import { differences } from '../../compose/differences.ts';
import { entryForms, serviceForms } from '../../compose/forms.ts';
import { generateProject } from '../../compose/generate.ts';
import { parseSeeds } from '../../sim/seed-range.ts';
import { composeProgram } from '../../support/compose.ts';
import { isAll } from '../../support/tier.ts';

const compose = composeProgram();
/** The single seeds each show a rare case, such as a secret with two sources, while the generator stays as it is. */
const seeds = new Set([
  ...parseSeeds(isAll ? '1..300' : '1..40'),
  43,
  56,
  74,
  77,
  78,
  84,
  124,
  132,
  216,
  288,
  469,
  496,
]);

test('the reference has a row for each listed difference, with its reason, and no other', () => {
  const read = (path: string) => readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8');
  const page = read('docs/reference/compose.md') + read('design/differences.md').split('\n## From Compose\n')[1];
  const rows = page.split('\n').filter((line) => line.startsWith('| ') && !/^\| (---|The files have)/.test(line));
  const cells = rows.map((row) => row.split('|').map((cell) => cell.trim()));
  expect(cells.map((row) => [row[1], row.at(-2)])).toEqual(differences.map(({ subject, reason }) => [subject, reason]));
});

/** Lists the paths of the keys that have an effect. The names that a user chooses are left out. */
function listKeys(shape, path: string): string[] {
  if (shape.kind === 'anything') return shape.later === undefined ? [] : listKeys(shape.later, path);
  if (shape.kind === 'any-of') return shape.shapes.flatMap((one) => listKeys(one, path));
  if (shape.kind === 'list' || shape.kind === 'map') return listKeys(shape.item ?? shape.value, path);
  if (shape.kind !== 'object') return shape.kind === 'refused' ? [] : [path];
  return Object.entries(shape.keys).flatMap(([key, inner]) =>
    key.startsWith('x-') ? [] : listKeys(inner, `${path}.${key}`),
  );
}

function hasKeys(value: unknown, [key, ...rest]: readonly string[]): boolean {
  if (key === undefined) return true;
  const inner = isRecord(value) || Array.isArray(value) ? Object.entries(value) : [];
  return inner.some(([name, item]) => hasKeys(item, name === key ? rest : [key, ...rest]));
}

test('the generator has a form for each key that has an effect', () => {
  const services = Object.entries(serviceForms).map(([path, values]) =>
    path.split('.').reduceRight((inner, key) => ({ [key]: inner }), values),
  );
  const forms = { ...entryForms, services };
  const keys = Object.keys(forms).flatMap((section) => listKeys(fileShape.keys[section], section));
  expect([...new Set(keys)].filter((path) => !hasKeys(forms, path.split('.')))).toEqual([
    // No node runs Windows.
    ...['config', 'file', 'registry'].map((key) => `services.credential_spec.${key}`),
    // The generator writes these itself.
    ...['', '.service', '.file'].map((key) => `services.extends${key}`),
  ]);
});

describe.skipIf(!compose)('beside Compose', () => {
  test.each(differences)('the listed difference exists: $subject', async (difference) => {
    const files = difference.example;
    const named = Object.keys(files).filter((name) => /^\d\.yaml$/.test(name));
    const { listed, unlisted } = await compareProject(compose, { files, named, shell: {}, stack: 'st' });
    expect([[...listed].map(({ subject }) => subject), unlisted]).toEqual([[difference.subject], []]);
  });

  test('generated projects show no other, and most are valid for both', async () => {
    const results = [];
    for (const seed of seeds) results.push({ seed, ...(await compareProject(compose, generateProject(seed))) });
    expect(results.flatMap(({ seed, unlisted }) => unlisted.map((one) => ({ seed, ...one })))).toEqual([]);
    expect(results.filter(({ refusedBy }) => refusedBy === 'none').length).toBeGreaterThan(0.7 * results.length);
  });
});
