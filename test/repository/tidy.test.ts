/** Rules about this repository that no linter knows. */
import { execFileSync } from 'node:child_process';
import { readFileSync, statSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join, normalize } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';

const root = fileURLToPath(new URL('../..', import.meta.url));
const files = execFileSync(
  'git',
  ['-c', 'safe.directory=*', 'ls-files', '--cached', '--others', '--exclude-standard'],
  {
    cwd: root,
    encoding: 'utf8',
  },
)
  .split('\n')
  .filter((name) => name !== '' && statSync(root + name, { throwIfNoEntry: false })?.isFile() === true);
const sources = files.filter(
  (name) => /^(src|packages\/[^/]+\/src)\/.*\.tsx?$/.test(name) && !/\.test\.ts$|\/gen\/|\/testing\//.test(name),
);

function read(name: string): string {
  return readFileSync(root + name, 'utf8');
}

function offenders(names: readonly string[], pattern: RegExp): string[] {
  return names.flatMap((name) =>
    read(name)
      .split('\n')
      .flatMap((line, at) => (pattern.test(line) ? [`${name}:${at + 1}: ${line.trim()}`] : [])),
  );
}

test('there are sources to judge', () => {
  expect(sources.length).toBeGreaterThan(100);
});

test('time and chance come through ports', () => {
  const judged = sources.filter(
    (name) => !/^src\/(lib\/real\.ts|dashboard\/page\/clock\.ts|cli\/|client\/|pki\/)|driver\/real\.ts$/.test(name),
  );
  expect(offenders(judged, /\bDate\.now\(|\bMath\.random\(|\bnew Date\(\)|\bperformance\.now\(/)).toEqual([]);
});

test('every folder has its import rule', () => {
  const config = createRequire(import.meta.url)('../../.dependency-cruiser.cjs') as {
    readonly forbidden: readonly { readonly from: { readonly path?: string } }[];
  };
  const ruled = config.forbidden.flatMap(({ from }) => /^\^src\/(.+)\/$/.exec(from.path ?? '')?.[1] ?? []);
  const folders = new Set(sources.flatMap((name) => /^src\/(manager\/[^/]+(?=\/)|[^/]+(?=\/))/.exec(name)?.[1] ?? []));
  expect([...folders].filter((folder) => !ruled.includes(folder))).toEqual([]);
});

test('nothing is left for later', () => {
  expect(offenders(sources, /\b(TODO|FIXME|XXX|HACK)\b/)).toEqual([]);
});

test('files stay short enough to read', () => {
  expect(sources.filter((name) => read(name).split('\n').length > 600)).toEqual([]);
});

test('comments wrap at 100 columns', () => {
  expect(offenders(sources, /^(?=.{101})\s*(\/\/|\/\*|\* )/)).toEqual([]);
});

test('no file is large', () => {
  expect(files.filter((name) => statSync(root + name).size > 400_000)).toEqual([]);
});

test('test hosts that may be up at the same time have names and addresses of their own', () => {
  const hosts = files
    .filter((name) => name.endsWith('.ts'))
    .flatMap((name) => [...read(name).matchAll(/prefix: '(\w+)', network: '([\d.]+)'/g)]);
  expect(hosts.length).toBeGreaterThan(10);
  for (const part of [1, 2]) expect(new Set(hosts.map((host) => host[part])).size).toBe(hosts.length);
});

test('the README stays a page', () => {
  expect(read('README.md').split('\n').length).toBeLessThanOrEqual(150);
});

/**
 * A path above the root: too many `../` for where the file lies, or one that is joined to the root
 * itself.
 */
function leadsOut(name: string, line: string): boolean {
  const paths = line.match(/(?:\.\.\/)+/g) ?? [];
  const isAbove = paths.some((path) => normalize(join(dirname(name), path)).startsWith('..'));
  return isAbove || /(?:join|resolve)\((?:projectDir|root|process\.cwd\(\)),.*['"`]\.\./.test(line);
}

test('no file leads out of the repository', () => {
  const texts = files.filter((name) => !['package-lock.json', 'test/repository/tidy.test.ts'].includes(name));
  const lines = texts.flatMap((name) =>
    read(name)
      .split('\n')
      .map((line) => ({ name, line })),
  );
  expect(lines.filter(({ name, line }) => leadsOut(name, line))).toEqual([]);
  expect(leadsOut('test/a.ts', "new URL('../../other/data', import.meta.url)")).toBe(true);
  expect(leadsOut('bench/a.ts', "resolve(projectDir, process.env['DIR'] ?? '../other')")).toBe(true);
});

/** The rows of behaviour, by letter. */
const rowCounts = { S: 34, U: 15, R: 15, G: 6, J: 5, E: 4, T: 10, D: 20, C: 19, F: 28, A: 30, V: 13, K: 41 };
const rowIds = Object.entries(rowCounts).flatMap(([letter, count]) =>
  Array.from({ length: count }, (_, at) => `${letter}${at + 1}`),
);

/**
 * The row ids that titles in a test file begin with: `test('S14 S15: …'`. What is skipped or
 * commented out names none.
 */
function named(source: string): readonly string[] {
  const title = /(?:^\s*|(?<!\.(?:skip|todo))[([])['"`]((?:[A-Z]\d{1,2} )*[A-Z]\d{1,2}): /;
  const lines = source.split('\n').filter((line) => !/^\s*\/\//.test(line));
  return lines.flatMap((line) => title.exec(line)?.[1]?.split(' ') ?? []);
}

/** The row ids in the first column of a table whose second column begins so. */
function listed(list: string, begin: RegExp): readonly string[] {
  const rows = [...list.matchAll(/^\| ([A-Z]\d[^|]*)\| (.*)$/gm)].filter(([, , text = '']) => begin.test(text));
  return rows.flatMap(([, ids = '']) => ids.split(',').flatMap((part) => expanded(part.trim())));
}

function expanded(part: string): readonly string[] {
  const [, letter = '', from = '', to = from] = /^([A-Z])(\d+)(?:–[A-Z](\d+))?$/.exec(part) ?? [];
  return Array.from({ length: Number(to) - Number(from) + 1 }, (_, at) => `${letter}${Number(from) + at}`);
}

/**
 * What is wrong with the rows: held by no test and not excused, a refusal that no test shows, or
 * not one of them.
 */
function rowTrouble(sources: readonly string[], list: string): readonly string[] {
  const tested = new Set(sources.flatMap(named));
  const excused = new Set(listed(list, /^do(?:es)? not apply: [^ ]/));
  const refused = listed(list, /^do(?:es)? not apply: .* refused by name/);
  return [
    ...refused.filter((id) => !tested.has(id)).map((id) => `nothing shows that ${id} is refused by name`),
    ...rowIds.filter((id) => !tested.has(id) && !excused.has(id)).map((id) => `nothing holds ${id}`),
    ...[...tested, ...excused].filter((id) => !rowIds.includes(id)).map((id) => `there is no row ${id}`),
  ];
}

/** Rows whose text (given, when, then: a line of four cells, none empty) is not there once. */
function textTrouble(list: string): readonly string[] {
  const texts = [...list.matchAll(/^\| ([A-Z]\d+) +(?:\| [^| ][^|]* ){3}\|$/gm)].map(([, id = '']) => id);
  const count = (id: string) => texts.filter((other) => other === id).length;
  return [...new Set([...rowIds, ...texts])]
    .filter((id) => count(id) !== (rowIds.includes(id) ? 1 : 0))
    .map((id) => `${id} has its text ${count(id)} times`);
}

test('each row is a test that is named by its id, or is listed with the reason why it does not apply', () => {
  const sources = files.filter((name) => /(?<!tidy)\.test\.ts$/.test(name)).map(read);
  expect(rowTrouble(sources, read('test/fixtures/rows.md'))).toEqual([]);
});

test('each row has its text', () => {
  expect(textTrouble(read('test/fixtures/rows.md'))).toEqual([]);
});

test('a row without its text is noticed, one with an empty cell, one that is there twice, and an id of no row', () => {
  const lines = rowIds.map((id) => `| ${id} | given | when | then |`);
  expect(textTrouble(lines.join('\n'))).toEqual([]);
  const [, , third = '', ...rest] = lines;
  const list = ['| S1 | where its test is |', '| S2 | given |  | then |', third, third, ...rest, '| F29 | a | b | c |'];
  expect(textTrouble(list.join('\n'))).toEqual([
    ...['S1 has its text 0 times', 'S2 has its text 0 times', 'S3 has its text 2 times'],
    'F29 has its text 1 times',
  ]);
});

test('a row that nothing holds is noticed, and an id of no row', () => {
  const list =
    '| S1–S33, U1–U15 | do not apply: so |\n| R1–R15, G1–G6 | does not apply: so |\n| J1 | by its id |\n' +
    '| J5 | does not apply: x is refused by name |\n| G6 | does not apply: y is refused by name |';
  const sources = [
    "  test('J1 J2: x', () => {",
    "    ['J3: x', 1],\n    `J5: x`,\n  // test('J4: x')\n  test.skip('J4: x'",
    ...['E1 E2 E3 E4', 'T1 T2 T3 T4 T5 T6 T7 T8 T9', 'T10 F29'].map((ids) => `test("${ids}: x"`),
    ...rowIds.filter((id) => !/^[SURGJET]/.test(id)).map((id) => `test.each([])('${id}: x'`),
  ];
  expect(rowTrouble(sources, list)).toEqual([
    'nothing shows that G6 is refused by name',
    'nothing holds S34',
    'nothing holds J4',
    'there is no row F29',
  ]);
});
