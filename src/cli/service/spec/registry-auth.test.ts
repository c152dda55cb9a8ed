import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { findLogin } from './registry-auth.ts';

const auth = btoa('me:secret');
const login = { username: 'me', password: 'secret' };
const hub = 'https://index.docker.io/v1/';
/** Its password is the server that it was asked for. */
const echoing = `test "$1" = get && printf '{"ServerURL":"","Username":"helped","Secret":"%s"}' "$(cat)"`;

/** A user with this `config.json` and these helpers. */
function user(config: object | string, helpers: Record<string, string> = {}) {
  const folder = mkdtempSync(join(tmpdir(), 'tsc-login-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const isRaw = typeof config === 'string' || Buffer.isBuffer(config);
  writeFileSync(join(folder, 'config.json'), isRaw ? config : JSON.stringify(config));
  for (const [name, script] of Object.entries(helpers))
    writeFileSync(join(folder, `docker-credential-${name}`), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const warnings: unknown[] = [];
  const env = { DOCKER_CONFIG: folder, PATH: [folder, process.env['PATH']].join(delimiter) };
  const ctx = { env, clock: new VirtualClock(), stderr: { write: (text: unknown) => warnings.push(text) } };
  const sent = async (image: string) => {
    const header = (await findLogin(ctx, image))?.header;
    return header === undefined ? undefined : JSON.parse(Buffer.from(header, 'base64url').toString());
  };
  return { folder, sent, warnings, clock: ctx.clock };
}

describe('logins in config.json', () => {
  test.each([
    ['https://r.example/v1/', 'r.example/app'],
    ['http://r.example:5000', 'r.example:5000/app'],
    ['R.example', 'r.example/app'],
    [hub, 'index.docker.io/me/app'],
    [hub, 'me/app'],
    ['docker.io', 'nginx'],
  ])('the key %s serves %s', async (key, image) => {
    expect(await user({ auths: { [key]: { auth } } }).sent(image)).toMatchObject(login);
  });

  test.each([
    ['r.example', 'r.example:5000/app'],
    ['r.example', 'r.example.org/app'],
    [hub, 'r.example/app'],
    ['', 'nginx'],
    ['https://', 'nginx'],
  ])('the key %j does not serve %s', async (key, image) => {
    expect(await user({ auths: { [key]: { auth } } }).sent(image)).toEqual({});
  });

  test('an identity token is sent', async () => {
    const { sent } = user({ auths: { 'r.example': { auth: btoa('0000:'), identitytoken: 'refresh' } } });
    expect(await sent('r.example/app')).toEqual({
      username: '0000',
      identitytoken: 'refresh',
      serveraddress: 'r.example',
    });
  });

  test.each(['utf8', 'utf16le'] as const)('a file in %s with a byte order mark is read', async (encoding) => {
    const text = `\ufeff${JSON.stringify({ auths: { [hub]: login } })}\r\n`;
    expect(await user(Buffer.from(text, encoding)).sent('nginx')).toMatchObject(login);
  });

  test.each(['', '{"auths":null,"credsStore":"","credHelpers":[]}'])('%j has no login', async (text) => {
    expect(await user(text).sent('nginx')).toEqual({});
  });

  test.each(['{"auths": secret}', '[]'])('%s is refused without being quoted', async (text) => {
    const failure = await user(text).sent('nginx').catch(String);
    expect(failure).toMatch(/cannot read .*config\.json: it is not a JSON object/);
    expect(failure).not.toContain('secret');
  });
});

describe('credential helpers', () => {
  test("a registry's own helper comes before the store, and both before the file", async () => {
    const credHelpers = { 'a.example': 'own', 'c.example': '' };
    const auths = { 'a.example': { auth }, 'b.example': { auth }, 'c.example': { auth } };
    const own = `echo '{"Username":"<token>","Secret":"refresh"}'`;
    const { sent } = user({ auths, credHelpers, credsStore: 'store' }, { own, store: echoing });
    expect(await sent('a.example/app')).toEqual({ identitytoken: 'refresh', serveraddress: 'a.example' });
    expect(await sent('b.example/app')).toMatchObject({ username: 'helped', password: 'b.example' });
    expect(await sent('c.example/app')).toMatchObject(login);
    expect(await sent('nginx')).toEqual({ username: 'helped', password: hub, serveraddress: hub });
  });

  test('a store without the login is no trouble, and is asked once for all images of a registry', async () => {
    const desktop = 'echo >> "$DOCKER_CONFIG/asked"; echo "credentials not found in native keychain"; exit 1';
    const { sent, warnings, folder } = user({ credsStore: 'desktop', auths: { 'r.example': { auth } } }, { desktop });
    expect(await Promise.all([sent('nginx'), sent('redis')])).toEqual([{}, {}]);
    expect(readFileSync(join(folder, 'asked'), 'utf8')).toBe('\n');
    expect(await sent('r.example/app')).toMatchObject(login);
    expect(warnings).toEqual([]);
  });

  test.each([
    ['missing', '', 'docker-credential-missing is not installed, or not on PATH'],
    [
      'x',
      'echo the keychain; echo is locked; exit 3',
      'docker-credential-x failed with exit code 3: the keychain is locked',
    ],
    ['x', `echo '{"Secret":"hunter2"}'; exit 1`, 'docker-credential-x failed with exit code 1\n'],
    ['x', 'echo hunter2', 'docker-credential-x did not answer with "Username" and "Secret"'],
    ['x', 'exec yes', 'docker-credential-x answered with too much text'],
    ['x; true', '', '"x; true" is not the name of a credential helper'],
    ['x/../x', '', 'is not the name of a credential helper'],
  ])('%s that does %j is a warning, and nothing is sent', async (credsStore, x, text) => {
    const { sent, warnings } = user({ credsStore }, { x });
    expect(await sent('nginx')).toBeUndefined();
    expect(warnings[0]).toContain(text);
    expect(warnings.join()).not.toContain('hunter2');
  });

  test('one that hangs is ended', async () => {
    const x = 'echo $$ > "$DOCKER_CONFIG/pid"; mkdir "$DOCKER_CONFIG/started"; exec sleep 1000';
    const { sent, warnings, folder, clock } = user({ credsStore: 'x' }, { x });
    const header = sent('nginx');
    await expect.poll(() => existsSync(join(folder, 'started')), { timeout: 60_000 }).toBe(true);
    await clock.advance(60_000);
    expect(await header).toBeUndefined();
    expect(warnings[0]).toContain('docker-credential-x did not answer in 60 s');
    const pid = Number(readFileSync(join(folder, 'pid'), 'utf8'));
    await expect.poll(() => existsSync(`/proc/${pid}`), { timeout: 60_000 }).toBe(false);
  });
});
