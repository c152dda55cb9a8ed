import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { getLocalFolder, hideCredentials, parseResticEnv } from './restic-env.ts';

const address = 'RESTIC_REPOSITORY=s3:https://s3.test/bucket';
const parse = (text: string) => parseResticEnv(text, 'the file');

test.each([
  ['a BOM', `\ufeff${address}\nRESTIC_PASSWORD=hush\n`],
  ['CRLF', `${address}\r\nRESTIC_PASSWORD='hush'\r\n`],
  ['CR', `${address}\rRESTIC_PASSWORD=hush`],
  ['export', `export ${address}\nexport\tRESTIC_PASSWORD="hush"`],
  ['comments and blanks', `\ufeff# offsite\n\n  ${address}  \nRESTIC_PASSWORD=old\nRESTIC_PASSWORD=hush # new\n \n`],
])('a file with %s is read', (_, text) => {
  expect(parse(text)).toEqual({ RESTIC_REPOSITORY: 's3:https://s3.test/bucket', RESTIC_PASSWORD: 'hush' });
});

test.each(['a#b', '#a', 'a=b+/*?{x,y}!', `'a $b "c" \\ #d'`, `"it's #1" # mine`, "' a '", 'pässwört', 'a~b'])(
  'the password %s is read as a shell reads it',
  (written) => {
    const text = `${address}\nRESTIC_PASSWORD=${written}\n`;
    const byShell = execFileSync('sh', ['-c', `${text}printf %s "$RESTIC_PASSWORD"`], { encoding: 'utf8' });
    expect(parse(text)['RESTIC_PASSWORD']).toBe(byShell);
  },
);

test.each([
  ...['hush hush', '$hush', '"$hush"', 'hush\\x', "'hush", "'hush'x", '~hush', 'x:~/hush', 'hush;x', ' hush'].map(
    (value) => [`RESTIC_PASSWORD=${value}`, 'put the value of RESTIC_PASSWORD in line 2 in single quotes'],
  ),
  ['RESTIC_PASSWORD=\u201chush\u201d', 'in single quotes'],
  ['RESTIC_PASSWORD = hush', 'line 2 is not NAME=value'],
  ['RESTIC_PASSWORD: hush', 'line 2 is not NAME=value'],
  ['hush==', 'line 2 sets a variable that is not passed on'],
  ['RESTIC_PASSWORD_COMMAND=hush', 'line 2 sets a variable that is not passed on'],
  ['RESTIC_PASSWORD=', 'it lacks RESTIC_PASSWORD'],
  ['RESTIC_PASSWORD=hush\ufffd', 'line 2 is not UTF-8: save it as UTF-8'],
  ['R\0E\0hush', 'line 2 is not UTF-8: save it as UTF-8'],
  ['RESTIC_PASSWORD=x\nRESTIC_REPOSITORY=https://me:hush@s3.test', 'begin with its kind'],
  ['RESTIC_PASSWORD=x\nRESTIC_REPOSITORY=hush', 'must be an absolute path'],
])('%j is refused, and not quoted', (line, why) => {
  const read = () => parse(`${address}\n${line}\n`);
  expect(read).toThrow(why);
  expect(read).not.toThrow('hush');
});

test('a path is a local folder, with or without its kind', () => {
  const folders = ['/srv/b', 'local:/srv/b', 'sftp:host:/srv/b'].map((one) =>
    getLocalFolder({ RESTIC_REPOSITORY: one }),
  );
  expect(folders).toEqual(['/srv/b', '/srv/b', undefined]);
});

test("restic's words lose passwords and keys, and keep a word that a short password is part of", () => {
  const env = { RESTIC_REPOSITORY: '', RESTIC_PASSWORD: 'pass', AWS_SECRET_ACCESS_KEY: 'long-and-secret' };
  expect(hideCredentials('wrong password "pass", long-and-secret at https://me:p@ss@host/x', env)).toBe(
    'wrong password "***", *** at https://***@host/x',
  );
});
