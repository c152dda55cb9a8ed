import { execFileSync, spawn } from 'node:child_process';
import { expect, test } from 'vitest';

test.each([
  ['one\ntwo\n', 'one'],
  [Buffer.from('\ufeffone\r\n', 'utf16le'), expect.stringContaining('save it as UTF-8')],
])('a line is read without waiting for the end of the input (%#)', async (input, result) => {
  const code = `const { realWorld } = await import(${JSON.stringify(new URL('./world.ts', import.meta.url).href)});
    process.stdout.write(await realWorld().readLine('Key: ').catch(String));`;
  const flags = ['-C', 'source', '--input-type=module', '-e', code];
  const child = spawn(process.execPath, flags, { stdio: ['pipe', 'pipe', 'inherit'] });
  let text = '';
  child.stdout.on('data', (chunk: Buffer) => (text += chunk.toString()));
  child.stdin.write(input); // and stays open
  expect(await new Promise((resolve) => child.once('close', resolve))).toBe(0);
  expect(text).toEqual(result);
});

const askThrice = `const { realWorld } = await import(${JSON.stringify(new URL('./world.ts', import.meta.url).href)});
  const { confirm } = await import(${JSON.stringify(new URL('./confirm.ts', import.meta.url).href)});
  const world = realWorld();
  const lines = [await world.readLine('Token: '), await world.readLine('Key: ').catch(String)];
  if (world.terminal.isTTY) await confirm(world, [], 'Go on?');
  console.log(lines.join('+'));`;

test.skipIf(process.platform !== 'linux')('a terminal answers one question after the other', async () => {
  const env = { ...process.env, CODE: askThrice };
  const line = `${process.execPath} -C source --input-type=module -e "$CODE"`;
  const child = spawn('script', ['-qec', line, '/dev/null'], { env, stdio: ['pipe', 'pipe', 'inherit'] });
  const closed = new Promise((resolve) => child.once('close', resolve));
  let text = '';
  child.stdout.on('data', (chunk: Buffer) => (text += chunk.toString()));
  for (const [prompt, answer] of [
    ['Token: ', 'one'],
    ['Key: ', 'two'],
    ['[y/N] ', 'y'],
  ]) {
    await expect.poll(() => text).toContain(prompt);
    child.stdin.write(`${answer}\r`);
  }
  expect(await closed).toBe(0);
  expect(text).toContain('one+two');
});

test('a pipe answers only the first question', () => {
  const flags = ['-C', 'source', '--input-type=module', '-e', askThrice];
  expect(execFileSync(process.execPath, flags, { input: 'one\n', encoding: 'utf8' })).toMatch(
    /^one\+.*nothing was entered/,
  );
});
