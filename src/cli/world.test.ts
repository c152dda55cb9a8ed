import { spawn } from 'node:child_process';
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
