/** Data-driven scripts, what the runner makes of others, and its command. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, onTestFinished, test } from 'vitest';
import { rewriteScript, runScript } from '../../tools/transcripts/run.ts';
import { parseLine, parseScript } from '../../tools/transcripts/script.ts';

const scripts = fileURLToPath(new URL('scripts', import.meta.url));

test.each(
  readdirSync(scripts, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.txt'))
    .sort(),
)('%s', (path) => {
  expect(runScript(readFileSync(join(scripts, path), 'utf8'))).toEqual({ ok: true });
});

const right = `# Both must agree.
vote cfg=(4,9) votes=(y,_)
----
VotePending

vote cfg=(4,9) votes=(y,y)
----
VoteWon
`;

describe('transcripts', () => {
  test('the first difference is reported with its line', () => {
    const why = 'line 4: expected "VoteLost", got "VotePending"';
    expect(runScript(right.replace('VotePending', 'VoteLost'))).toEqual({ ok: false, why });
  });

  test('rewriting replaces the output and nothing else', () => {
    const wrong = right.replace('VotePending\n', '').replace('VoteWon', '----\nVote\n\nLost\n----\n----');
    expect(rewriteScript(wrong)).toBe(right);
    expect(rewriteScript(right)).toBe(right);
    expect(() => rewriteScript(`${right}\nveto\n----\n`)).toThrow('line 10: unknown directive "veto"');
  });

  test('messages, entries, commits and states are compared, and log lines are not', () => {
    const script = 'add-nodes 1 voters=(1) index=2\n----\nINFO something else\n\nraft-state\n----\n';
    expect(runScript(`${script}1: StateFollower (Voter) Term:0 Lead:0\n`)).toEqual({ ok: true });
    expect(runScript(`${script}1: StateLeader (Voter) Term:1 Lead:1\n`)).toMatchObject({ ok: false });
  });

  test('quorums and changes of membership are known by their directives', () => {
    const quorum = 'committed cfg=(1,2,3) idx=(7,5,_)\n----\n       idx\nxx>      7    (id=1)\nx>       5    (id=2)\n';
    expect(runScript(`${quorum}?        0    (id=3)\n5\n`)).toEqual({ ok: true });
    expect(runScript('vote cfg=(1,2) cfgj=(2,3) votes=(y,y,n)\n----\nVotePending\n')).toMatchObject({ ok: false });
    expect(runScript('simple\nv1\n----\nvoters=(1)\n1: StateProbe match=0 next=1\n')).toEqual({ ok: true });
    expect(runScript('Just text.\n')).toBeUndefined();
  });

  test('output with blank lines stands between doubled separators', () => {
    const text = 'one a=(1, 2) b=c d\n----\n----\nx\n\ny\n----\n----\n\ntwo\n----\nok\n';
    expect(parseScript(text)).toMatchObject([
      {
        line: 1,
        name: 'one',
        args: [
          { key: 'a', values: ['1', '2'] },
          { key: 'b', values: ['c'] },
          { key: 'd', values: [] },
        ],
        expected: ['x', '', 'y'],
        expectedLine: 4,
      },
      { line: 10, name: 'two', expected: ['ok'] },
    ]);
    expect(() => parseScript('one\n')).toThrow('line 1: no ----');
    expect(() => parseLine('one =x', 3)).toThrow('line 3');
  });
});

describe('an unsupported script', () => {
  const why = (text: string): string | undefined => {
    const result = runScript(text);
    return result === undefined || result.ok ? undefined : result.why;
  };

  test.each([
    ['vote cfg=(1) votes=(y)\n----\nVoteWon\n\nveto cfg=(1)\n----\nVoteWon\n', 'line 5: unknown directive "veto"'],
    [
      'simple\nv1\n----\nvoters=(1)\n1: StateProbe match=0 next=1\n\nabolish\n----\n',
      'line 7: unknown directive "abolish"',
    ],
    ['log-level none\nadd-nodes 1\nfortify 1\n----\nok\n', 'line 3: unknown directive "fortify"'],
    ['fortify 1\n----\nok\n', 'line 1: unknown directive "fortify"'],
    ['add-nodes 1 sharded=true\n----\nok\n', 'line 1: add-nodes: unknown setting "sharded"'],
    ['add-nodes 1000000000\n----\nok\n', 'line 1: add-nodes: more than 1000 nodes'],
    ['committed cfg=(1,x) idx=(1,2)\n----\n1\n', 'line 1: committed: not a number: "x"'],
    ['simple\nv99999999999999999999\n----\nok\n', 'line 1: simple: not a number: "99999999999999999999"'],
    ['campaign 1\n----\n----\nok\n', 'line 1: output is not closed by two ----'],
  ])('%j fails with its line', (text, expected) => {
    expect(why(text)).toBe(expected);
  });

  test('an unknown directive is as good as another where the script is about it', () => {
    expect(runScript('log-level info\n----\nok\n\nfortify 1\n----\nunknown command\n')).toEqual({ ok: true });
  });

  test('line ends of both kinds, and a mark of the byte order, are read', () => {
    const text = 'vote cfg=(1) votes=(y)\r\n----\r\nVoteWon\r\n';
    expect(runScript(text)).toEqual({ ok: true });
    expect(runScript(`\uFEFF${text}`)).toEqual({ ok: true });
  });
});

/** What the command prints in `root`, line by line. */
function transcripts(
  root: string,
  ...args: readonly string[]
): { readonly lines: string[]; readonly status: number | null } {
  const main = fileURLToPath(new URL('../../tools/transcripts/main.ts', import.meta.url));
  const cwd = fileURLToPath(new URL('../..', import.meta.url));
  const options = { cwd, env: { ...process.env, INIT_CWD: root }, encoding: 'utf8' } as const;
  const { stdout, status } = spawnSync(process.execPath, ['-C', 'source', main, ...args], options);
  return { lines: stdout.trimEnd().split('\n'), status };
}

test('the command follows links, reports what is missing or unreadable, and goes on', () => {
  const root = mkdtempSync(join(tmpdir(), 'scripts-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const good = 'vote cfg=(1) votes=(y)\n----\nVoteWon\n';
  mkdirSync(join(root, 'here/a/b'), { recursive: true });
  mkdirSync(join(root, 'there'));
  writeFileSync(join(root, 'here/a/b/deep.txt'), good);
  writeFileSync(join(root, 'here/noise.bin'), new Uint8Array([0, 255, 10, 45, 45]));
  writeFileSync(join(root, 'here/README.md'), 'Title\n----\nText.\n');
  writeFileSync(join(root, 'here/odd.txt'), 'fortify 1\n----\nok\n');
  writeFileSync(join(root, 'there/far.txt'), good);
  symlinkSync(join(root, 'there'), join(root, 'here/link'));
  symlinkSync(join(root, 'here'), join(root, 'here/loop'));
  symlinkSync(join(root, 'nowhere'), join(root, 'here/nowhere'));
  const { lines, status } = transcripts(root, 'missing', 'here');
  expect(lines).toEqual([
    expect.stringContaining('FAIL missing: ENOENT: no such file or directory'),
    'ok here/a/b/deep.txt',
    'ok here/link/far.txt',
    'FAIL here/odd.txt: line 1: unknown directive "fortify"',
    '2 passed, 2 failed',
  ]);
  expect(status).toBe(1);
});

test('the command rewrites scripts where they lie', () => {
  const root = mkdtempSync(join(tmpdir(), 'scripts-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  writeFileSync(join(root, 'wrong.txt'), right.replace('VoteWon', 'VoteLost'));
  expect(transcripts(root, '--rewrite', 'wrong.txt')).toEqual({
    lines: ['ok wrong.txt', '1 passed, 0 failed'],
    status: 0,
  });
  expect(readFileSync(join(root, 'wrong.txt'), 'utf8')).toBe(right);
});
