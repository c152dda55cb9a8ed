import { execFileSync } from 'node:child_process';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { catchRefusal, damageBytes, holds, textOf } from '../../../test/support/properties.ts';
import { ClusterError } from '../../lib/errors.ts';
import { adaptToOldRestic, findLinesThatShellsMisread, hideCredentials, parseResticEnv } from './restic-env.ts';

const address = 'RESTIC_REPOSITORY=/srv/backups';
const parse = (text: string) => catchRefusal(['invalid'], () => parseResticEnv(text, 'the file'));
const plain = ['hush', 'hush', '#', '=', ':', '~', '*', '{', ',', '}', '!', 'é'];
/** Without `<`, `>` and `/`, a shell that runs such a text can touch no file. */
const special = [' ', '\t', '\u00a0', '"', "'", '\\', '$', '`', ';', '&', '|', '(', ')'];
const values = textOf(...plain, ...special);
const written = fc.oneof(
  textOf(...plain),
  fc.tuple(textOf(...plain), fc.constantFrom(...special), textOf(...plain)).map((parts) => parts.join('')),
  values.map((value) => `'${value}'`),
  values.map((value) => `"${value}"`),
);
const files = fc
  .tuple(fc.constantFrom('', ' ', 'export '), written, fc.constantFrom('', '', ' ', " # it's", '\u00a0# x'))
  .map(([start, value, end]) => `${address}\n${start}RESTIC_PASSWORD=${value}${end}\n`);

holds(
  'a password that is accepted without advice is the one that a shell reads',
  files,
  async (text) => {
    const env = await parse(text);
    if (env instanceof ClusterError || findLinesThatShellsMisread(text).length > 0) return;
    const script = `PATH=/nonexistent\n${text}printf %s "$RESTIC_PASSWORD"`;
    for (const shell of ['sh', 'bash'])
      expect(execFileSync(shell, ['-c', script], { encoding: 'utf8' }), shell).toBe(env['RESTIC_PASSWORD']);
  },
  100,
);

holds('any password comes back from single quotes, as the errors advise', values, async (value) => {
  const password = `x${value.replaceAll("'", '')}`;
  expect(await parse(`${address}\nRESTIC_PASSWORD='${password}'`)).toMatchObject({ RESTIC_PASSWORD: password });
});

holds(
  'a damaged file has a repository and a password, or is refused without a word of it',
  damageBytes(files.map((text) => Buffer.from(text))),
  async (bytes) => {
    const env = await parse(bytes.toString());
    if (env instanceof ClusterError) return expect(env.message).not.toContain('hush');
    expect(Object.keys(env).sort()).toEqual(['RESTIC_PASSWORD', 'RESTIC_REPOSITORY']);
    for (const value of Object.values(env)) expect(value).toMatch(/^[^\0\r\n]+$/);
  },
  1000,
);

/** Each part has `Q`, which the rest of a message lacks. */
const secrets = textOf('Q1', 'Q2', 'Q@', 'Q/', 'Q:', 'Q#', 'Q$&', 'Q"').map((rest) => `Q-long-one${rest}`);

holds('no part of a secret stays in a message', fc.tuple(secrets, secrets, secrets), ([password, key, login]) => {
  const env = {
    RESTIC_REPOSITORY: 'rest:https://backup.test/',
    RESTIC_PASSWORD: password,
    AWS_SECRET_ACCESS_KEY: key,
    RESTIC_REST_USERNAME: 'me',
    RESTIC_REST_PASSWORD: login,
    HTTPS_PROXY: `http://me:${key}Q@proxy.test`,
  };
  const shown = [...Object.values(env), adaptToOldRestic(env).RESTIC_REPOSITORY];
  for (const value of shown) expect(hideCredentials(`cannot use ${value}: refused`, env)).toMatch(/^[^Q]+: refused$/);
});

test('a key that begins with the password is hidden whole', () => {
  const env = { RESTIC_REPOSITORY: '', RESTIC_PASSWORD: 'long-and-secret', B2_ACCOUNT_KEY: 'long-and-secret-too' };
  expect(hideCredentials('wrong key long-and-secret-too', env)).toBe('wrong key ***');
});
