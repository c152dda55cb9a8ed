import { existsSync } from 'node:fs';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { run, start } from './run.ts';

const shellOf = async () => Number(await run('sh', ['-c', 'echo $PPID']));

describe('a program', () => {
  test('that does not end is killed, and named', async () => {
    await expect(run('sleep', ['60'], { limitMs: 50 })).rejects.toMatchObject({
      kind: 'deadline',
      message: 'sleep 60: killed, no answer in 0.05 s',
    });
  });

  test('says what it said, or why it failed', async () => {
    expect(await run('cat', [], { input: 'hello' })).toBe('hello');
    expect(await run('cat', [])).toBe('');
    await expect(run('sh', ['-c', 'echo yes; echo no >&2; exit 3'])).rejects.toMatchObject({
      kind: 'internal',
      message: 'sh -c echo yes; echo no >&2; exit 3: no',
    });
    await expect(run('false', [])).rejects.toThrow('false: exit code 1');
    await expect(run('there-is-no-such-program', [])).rejects.toMatchObject({ kind: 'failed_precondition' });
  });

  test('can be interrupted', async () => {
    await expect(run('sh', ['-c', 'kill -INT $$'])).rejects.toThrow('exit code 130');
  });

  test('that prints without end is killed', async () => {
    await expect(run('yes', [])).rejects.toMatchObject({ kind: 'exhausted' });
  });

  test('gets every word as it is: the shell interprets none', async () => {
    const given = (words: readonly string[]) => run('sh', ['-c', 'printf "<%s>\\n" "$@"', 'sh', ...words]);
    const word = fc.string({ unit: 'binary' }).filter((text) => !/[\n\0]/.test(text));
    const hostile = ['$(reboot)', '`id`', "'; id; '", '"', '\\', '\\n', '-n', '*', '', ' a  b ', '<&0', 'é\u0081'];
    const words = fc.array(fc.oneof(word, fc.constantFrom(...hostile)), { minLength: 1, maxLength: 12 });
    const check = fc.property(words, async (list) => {
      expect(await given(list)).toBe(list.map((one) => `<${one}>\n`).join(''));
    });
    await fc.assert(check, { seed: 1, numRuns: 30, examples: [[hostile]] });
    await expect(run('echo', ['one\ntwo'])).rejects.toMatchObject({ kind: 'invalid' });
  });

  test('gets all lines of an embedded program as one word, which an error calls by its path', async () => {
    const program = { path: 'a.sh', text: '\n\n  one \\\n$two\n\n' };
    expect(await run('printf', ['<%s>', program, '', program])).toBe(`<${program.text}><><${program.text}>`);
    await expect(run('false', [program])).rejects.toThrow('false a.sh: exit code 1');
  });

  test('costs this process no start of its own: the shells stay', async () => {
    const first = await shellOf();
    expect([await shellOf(), await shellOf()]).toEqual([first, first]);
  });

  test('gets its own input and gives its own answer, however many run', async () => {
    const texts = Array.from({ length: 20 }, (_, at) => `${at} `.repeat(at * 5_000));
    expect(await Promise.all(texts.map((input) => run('cat', [], { input })))).toEqual(texts);
  });

  test('whose shell dies has failed for now, and the next one gets another shell', async () => {
    const shell = await shellOf();
    await expect(run('sh', ['-c', 'kill -9 $PPID; sleep 60'])).rejects.toMatchObject({
      kind: 'unavailable',
      retryable: true,
    });
    expect(await shellOf()).not.toBe(shell);
  });
});

describe('more programs than there are shells', () => {
  /** Programs that run at the same time, so that the last one has a new shell. */
  async function occupy(count: number) {
    const told = Array.from({ length: count }, () => Promise.withResolvers<string>());
    const running = told.map(({ resolve }) => start('sh', ['-c', 'echo $PPID; read -r end'], resolve));
    const shells = (await Promise.all(told.map(({ promise }) => promise))).map(Number);
    const end = async () => {
      for (const program of running) program.end();
      await Promise.all(running.map(({ ended }) => ended));
    };
    return { shells, end };
  }

  test('get a shell each, and those beyond four end afterwards', async () => {
    const { shells, end } = await occupy(20);
    expect(new Set(shells).size).toBe(20);
    await end();
    await expect.poll(() => shells.filter((pid) => existsSync(`/proc/${pid}`)), { timeout: 60_000 }).toHaveLength(4);
  });
});

describe('a program that goes on', () => {
  test.each(['end', 'kill'] as const)('never starts if `%s` comes before it has a shell', async (how) => {
    const lines: string[] = [];
    const program = start('echo', ['started'], (line) => void lines.push(line));
    program[how]();
    await program.ended;
    expect(lines).toEqual([]);
  });

  test('is heard line by line, and ends on request', async () => {
    const lines: string[] = [];
    const second = Promise.withResolvers<void>();
    const program = start('sh', ['-c', 'echo one; echo two; read -r end'], (line) => {
      if (lines.push(line) === 2) second.resolve();
    });
    await second.promise;
    program.end();
    await program.ended;
    expect(lines).toEqual(['one', 'two']);
    program.end();
    expect(await run('cat', [], { input: 'next' })).toBe('next');
  });

  test('says why it failed', async () => {
    await expect(start('sh', ['-c', 'echo no >&2; exit 1'], () => {}).ended).rejects.toThrow('no');
  });
});
