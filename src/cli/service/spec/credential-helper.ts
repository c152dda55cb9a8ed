/** Docker's credential helpers: `docker-credential-NAME get` reads a server, prints its login. */
import { spawn } from 'node:child_process';
import { isRecord } from '../../../lib/record.ts';
import { printable, quote } from '../../../lib/text.ts';
import type { RegistryCredentials } from '../../../model/services/registry-auth.ts';
import type { World } from '../../context.ts';

/** How long a helper may take: long enough to unlock a keychain by hand. */
const limitMs = 60_000;
const answerBytesMax = 64 * 1024;
/** Fixed strings of the helpers' protocol. */
const notFound = 'credentials not found in native keychain';
const tokenUser = '<token>';

type Surroundings = Pick<World, 'env' | 'clock'>;

/**
 * Asks a credential helper for the server's login. Returns undefined if the helper has none. Errors
 * never quote a login.
 */
export async function askHelper(
  world: Surroundings,
  name: string,
  server: string,
): Promise<RegistryCredentials | undefined> {
  if (!/^\w[\w.+-]*$/.test(name)) throw new Error(`${quote(name)} is not the name of a credential helper`);
  const program = `docker-credential-${name}`;
  const { code, output } = await run(world, program, server);
  if (output === notFound) return undefined;
  if (code !== 0) {
    const words =
      output === '' || /"secret"/i.test(output) ? '' : `: ${printable(output.slice(0, 300).replace(/\s+/g, ' '))}`;
    throw new Error(`${program} failed${code === null ? '' : ` with exit code ${code}`}${words}`);
  }
  const login = loginIn(output);
  if (login === undefined) throw new Error(`${program} did not answer with "Username" and "Secret" in JSON`);
  const { username, secret } = login;
  if (secret === '') return undefined;
  return username === tokenUser ? { identityToken: secret } : { username, password: secret };
}

function loginIn(output: string): { readonly username: string; readonly secret: string } | undefined {
  try {
    const answer: unknown = JSON.parse(output);
    if (!isRecord(answer)) return undefined;
    const field = (key: string) => Object.entries(answer).find(([name]) => name.toLowerCase() === key)?.[1] ?? '';
    const [username, secret] = [field('username'), field('secret')];
    return typeof username === 'string' && typeof secret === 'string' ? { username, secret } : undefined;
  } catch {
    return undefined;
  }
}

function run({ env, clock }: Surroundings, program: string, input: string) {
  return new Promise<{ readonly code: number | null; readonly output: string }>((resolve, reject) => {
    // A helper may talk to the user on standard error.
    const child = spawn(program, ['get'], { env, stdio: ['pipe', 'pipe', 'inherit'] });
    const fail = (why: string) => {
      cancel();
      child.kill('SIGKILL');
      child.stdout.destroy(); // the helper's children may hold the pipe
      reject(new Error(`${program} ${why}`));
    };
    const cancel = clock.timer(limitMs, () => fail(`did not answer in ${limitMs / 1000} s`));
    let output = '';
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      output += text;
      if (output.length > answerBytesMax) fail('answered with too much text');
    });
    child.stdin.on('error', () => {}).end(input); // the helper may exit without reading
    child.on('error', ({ code }: NodeJS.ErrnoException) =>
      fail(code === 'ENOENT' ? 'is not installed, or not on PATH' : `cannot be started: ${code}`),
    );
    child.on('close', (code) => {
      cancel();
      resolve({ code, output: output.trim() });
    });
  });
}
