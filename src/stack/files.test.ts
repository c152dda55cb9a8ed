/** Env files, encodings and limits. A reader that takes quadratic time runs into the time limit. */
import { mkdirSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { loadStack, planStack } from './index.ts';

let directory = '';
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'stack-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

/** A number is the size of a file of zeros. */
async function read(files: Record<string, string | Buffer | number>, environment = {}) {
  for (const [name, content] of Object.entries(files)) {
    const path = join(directory, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, typeof content === 'number' ? '' : content);
    if (typeof content === 'number') truncateSync(path, content);
  }
  const loaded = await loadStack({ files: ['s.yml'], cwd: directory, environment, readStdin: expect.fail });
  const { services } = await planStack('st', loaded);
  const warnings = loaded.notices.map(({ text }) => text).map((text) => text.replaceAll(`${directory}/`, ''));
  return { services, warnings, env: loaded.file.services['a']?.environment };
}

const service = (keys: string) => `services:\n  a: { image: x, ${keys} }\n`;
const times = (count: number, make: (at: number) => string) =>
  Array.from({ length: count }, (_, at) => make(at)).join('');

describe('.env', () => {
  const files = { 's.yml': service('environment: { A: $A, B: , C: $C }'), '.env': 'A="pa\\$word"\nB: 1\nC=3\nD=4' };

  test('is named with the variables that came from it', async () => {
    expect(await read(files, { C: 'shell' })).toMatchObject({
      env: { A: 'pa$word', B: '1', C: 'shell' },
      warnings: ['Using .env for A, B, as docker compose does and docker stack deploy does not'],
    });
    expect((await read(files, { A: '', B: '', C: '' })).warnings).toEqual([]);
  });

  test("is not read with Compose's switch for that", async () => {
    expect((await read(files, { COMPOSE_DISABLE_ENV_FILE: 'true' })).env).toEqual({ A: '', B: null, C: '' });
  });

  test('gives way to the files of COMPOSE_ENV_FILES, which must exist', async () => {
    expect(await read({ ...files, one: 'A=1', two: 'C=2$A' }, { COMPOSE_ENV_FILES: 'one,two,' })).toMatchObject({
      env: { A: '1', B: null, C: '21' },
      warnings: [expect.stringContaining('Using one for A'), expect.stringContaining('Using two for C')],
    });
    await expect(read(files, { COMPOSE_ENV_FILES: 'gone' })).rejects.toThrow('gone: no such file');
  });

  test.each([
    ["A='it\\'s'", "it's"],
    ['A="x"#c', 'x'],
    ['A="one', expect.stringContaining('.env:1: the value of A has an unterminated quote')],
    ['A=${NOPE:?give it}', expect.stringContaining('.env:1: A: required variable NOPE')],
    ['set A=1', expect.stringContaining('.env:1: a name cannot contain a space')],
  ])('%s ends as in Compose', async (line, result) => {
    expect(await read({ ...files, '.env': line }).then(({ env }) => env?.['A'], String)).toEqual(result);
  });

  test('may be a directory', async () => {
    expect((await read({ 's.yml': service('environment: [A=1]'), '.env/bin/python': '' })).env).toEqual({ A: '1' });
  });

  test('the env_file of an include must exist', async () => {
    await expect(read({ 's.yml': 'include: [{ path: o.yml, env_file: gone }]' })).rejects.toThrow('gone: no such file');
  });
});

test('a variable that is not set is named, in a warning and in the error that it causes', async () => {
  expect(await read({ 's.yml': service('environment: { A: "$B$B${C:-}$toString" }') })).toMatchObject({
    env: { A: '' },
    warnings: [expect.stringContaining('s.yml:2: the variable B is not set'), expect.stringContaining('toString')],
  });
  await expect(read({ 's.yml': service('user: $U, deploy: { replicas: $N }') })).rejects.toThrow(
    'must be an integer, not "" (not set in the shell or in .env: N)',
  );
});

describe('env_file', () => {
  const e = 'SAME=1\nA="hush" # c\nEMPTY=\n';

  test.each(['e', '[{ path: e }]'])('%s is read as by Compose, and says which values that changes', async (form) => {
    expect(await read({ 's.yml': service(`env_file: ${form}`), e }, { EMPTY: 'shell' })).toMatchObject({
      env: { SAME: '1', A: 'hush', EMPTY: '' },
      warnings: [
        'e is read as docker compose reads it. docker stack deploy gives another value to A (line 2), EMPTY (line 3). To keep the values as they are written, use env_file: [{ path: e, format: raw }]',
      ],
    });
  });

  test('format raw keeps the values, and no other format exists', async () => {
    const as = (format: string) => read({ 's.yml': service(`env_file: [{ path: e, format: ${format} }]`), e });
    expect(await as('raw')).toMatchObject({ env: { A: '"hush" # c' }, warnings: [] });
    await expect(as('json')).rejects.toThrow('s.yml:2: services.a.env_file: unsupported format "json": use raw');
  });

  test('a file that only the raw syntax takes is refused with that advice', async () => {
    await expect(read({ 's.yml': service('env_file: e'), e: 'A="x' })).rejects.toThrow(/e:1: .*quote.*format: raw/);
  });

  test('a file that is named twice is read at its first place, with its last options', async () => {
    const files = { 's.yml': service('env_file: [e, f, { path: e, format: raw }]'), e: 'A="e"', f: 'A=f$A' };
    expect((await read(files)).env).toEqual({ A: 'f"e"' });
  });

  test('its variables come from the project, then from environment, then from earlier lines', async () => {
    const files = {
      's.yml': service('env_file: [e, f], environment: { P: own, O: own }'),
      e: 'export P=e\nO=e\nE=e',
      f: 'export A=$P $O $E\nS',
    };
    expect(await read(files, { P: 'shell', S: 's' })).toMatchObject({
      env: { A: 'shell own e', P: 'own', O: 'own', E: 'e', S: 's' },
      warnings: [],
    });
  });
});

describe.each([
  ['s.yml', 'services:\n  a:\n    image: x # Grüße\n    environment: { A: Müller }\n', {}],
  [
    'base.yml',
    'services:\n  a: { image: x, environment: { A: Müller } } # Grüße\n',
    { 's.yml': service('extends: { file: base.yml, service: a }') },
  ],
  [
    'part.yml',
    'services:\n  a: { image: x, environment: { A: Müller } } # Grüße\n',
    { 's.yml': 'include: [part.yml]' },
  ],
  ['.env', '# Grüße\nB=1\n\nA=Müller\n', { 's.yml': service('environment: [A]') }],
  ['e', '# Grüße\n#\n\nA=Müller\n', { 's.yml': service('env_file: e') }],
  ['raw', '# Grüße\n#\n\nA=Müller\n', { 's.yml': service('env_file: [{ path: raw, format: raw }]') }],
])('%s as people save it', (name, text, others) => {
  const saved = async (content: string | Buffer) => (await read({ ...others, [name]: content })).env;

  test('CRLF and UTF-16 with a byte order mark give the same', async () => {
    const wide = () => Buffer.from(`\ufeff${text}`, 'utf16le');
    for (const content of [text.replaceAll('\n', '\r\n'), wide(), wide().swap16()])
      expect(await saved(content)).toEqual({ A: 'Müller' });
  });

  test('any other encoding is refused with the file and the line', async () => {
    const ascii = text.replace(/[üß]/g, 'u');
    const utf32 = Buffer.from(Uint32Array.from(`\ufeff${ascii}`, (letter) => letter.charCodeAt(0)).buffer);
    const inComment = Buffer.from(text.replace('Mü', 'Mi'), 'latin1');
    const line = text.split('\n').findIndex((one) => one.includes('ü')) + 1;
    for (const content of [Buffer.from(text, 'latin1'), inComment])
      await expect(saved(content)).rejects.toThrow(`${name} is not UTF-8 in line ${line}: save it as UTF-8`);
    for (const content of [Buffer.from(ascii, 'utf16le'), utf32])
      await expect(saved(content)).rejects.toThrow(`${name} has null characters in line 1: save it as UTF-8`);
    const appended = Buffer.concat([Buffer.from(text), Buffer.from('# more\r\n', 'utf16le')]);
    await expect(saved(appended)).rejects.toThrow(`${name} has null characters in line ${text.split('\n').length}:`);
  });

  test('lines that end in CR are refused, and not read as one', async () => {
    await expect(saved(text.replaceAll('\n', '\r'))).rejects.toThrow(`${name} has a CR without LF in line 1:`);
    await expect(saved(`${text}\r`)).rejects.toThrow(`without LF in line ${text.split('\n').length}:`);
  });
});

test.each([
  [service('environment: *envs'), "unknown anchor 'envs' referenced at line 2, column 31: define &envs"],
  [service('labels: { *key : 1 }'), "unknown anchor 'key' referenced at line 2"],
  [service('<<: base'), '<< needs a mapping at line 2, column 18: write <<: *anchor'],
  [service('env_file: $D/gone'), /^s.yml:2: services.a.env_file: open \/gone: no such .* \.env: D\)$/],
  ['secrets: { k: { file: $D } }', /^s.yml:1: secrets.k.file: open .* is a directory .* \.env: D\)$/],
  ['```yaml\nservices:\n  a:\n    image: x\n```\n', 'line 1 has a Markdown fence'],
  ['services:\n  a:\n    image:\u00a0x\n    tty: true\n', 'line 3 has a no-break'],
  ['services:\n\u00a0\u00a0a:\n\u00a0\u00a0\u00a0\u00a0image: x\n', 'line 2 has a no-break'],
  [service('image: y'), 'Map keys must be unique at line 2, column 18: remove one "image"'],
  [service('replicas: 2'), 'Additional property replicas is not allowed: it belongs under "deploy:"'],
  [service('enviroment: []'), 'Additional property enviroment is not allowed: did you mean environment?'],
])('%j is refused with its cause', async (text, cause) => {
  await expect(read({ 's.yml': text })).rejects.toThrow(cause);
});

test('a key may have an anchor, or be an alias', async () => {
  const text = `x-a: { &key K: &value V }\n${service('environment: { *value : *key }')}`;
  expect((await read({ 's.yml': text })).env).toEqual({ V: 'K' });
});

describe('limits', () => {
  const huge = 3e9;
  const doubling = (make: (at: number) => string) => times(60, make);
  const chain = (count: number, make: (next: string) => string) =>
    Object.fromEntries(
      Array.from({ length: count + 1 }, (_, at) => [
        at === 0 ? 's.yml' : `f${at}`,
        at === count ? 'services: {}' : make(`f${at + 1}`),
      ]),
    );

  test.each([
    ['s.yml is too large: a stack file may have at most 4 MiB', { 's.yml': huge }],
    ['/dev/zero is too large: a stack file', { 's.yml': 'include: [/dev/zero]' }],
    ['/o is too large: a stack file', { 's.yml': service('extends: { file: o, service: b }'), o: huge }],
    ['.env is too large: an env file may have at most 1 MiB', { 's.yml': service(''), '.env': huge }],
    ['/e is too large: an env file', { 's.yml': service('env_file: e'), e: huge }],
    ['/k is too large: a secret may have at most 511999 bytes', { 's.yml': 'secrets: { k: { file: k } }', k: 512_000 }],
    ['/k is too large: a config', { 's.yml': 'configs: { k: { file: k } }', k: huge }],
    ['at most 100 levels deep at line 1', { 's.yml': `x-a: ${'['.repeat(20_000)}` }],
    ['at most 100 levels deep at line 102, column 105', { 's.yml': times(2_500, (at) => `${' '.repeat(at)}x-a:\n`) }],
    [
      'at most 100 levels deep at line 102',
      { 's.yml': `x-0: &a0 a\n${times(200, (at) => `x-${at + 1}: &a${at + 1} [*a${at}]\n`)}` },
    ],
    ['include may be at most 100 files deep', chain(101, (next) => `include: [${next}]`)],
    ['at most 1000 stack files', chain(30, (next) => `include: [${next}, ${next}]`)],
    [
      'at most 100 services deep',
      { 's.yml': `services:\n${times(200, (at) => `  s${at}: { extends: s${at + 1} }\n`)}` },
    ],
    ['expands to more than 32 Mi', { 's.yml': service(''), '.env': `A=a\n${doubling(() => 'A=$A$A\n')}` }],
    ['expands to more than 32 Mi', { 's.yml': service(`user: ${'$A'.repeat(1_000)}`), '.env': `A=${'a'.repeat(1e6)}` }],
    ['expands to more than 32 Mi', { 's.yml': service(`ports: [${'1-65535,'.repeat(1_000)}]`) }],
  ])('%s (%#)', async (message, files) => {
    await expect(read(files)).rejects.toThrow(message);
  });

  test('keys inside keys do not double at each level', async () => {
    expect((await read({ 's.yml': `x-a: ${'{'.repeat(60)}a${'}'.repeat(60)}` })).services).toEqual([]);
  });

  test('many variables', async () => {
    const files = {
      '.env': times(40_000, (at) => `V${at}=${at}\n`),
      's.yml': `services:\n a:\n  image: x\n  environment:\n${times(40_000, (at) => `   V${at}:\n`)}`,
    };
    expect((await read(files)).env?.['V39999']).toBe('39999');
  });

  test('many services that extend one file and wait for each other', async () => {
    const one = (at: number) =>
      ` s${at}: { extends: { file: o, service: a }, user: !reset , depends_on: { s${at + 1}: } }\n`;
    const { services } = await read({ 's.yml': `services:\n${times(3_000, one)}`, o: service('user: u') });
    expect(services).toHaveLength(3_000);
  });
});
