/** The documentation matches the code. `test/e2e/docs.test.ts` also runs the guides. */
import { readdirSync, readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { referencePages } from '../../scripts/docs/reference.ts';
import { allCommands, type CommandInfo, commandTree } from '../../src/cli/command-tree.ts';
import { translate } from '../../src/cli/foreign-commands.ts';
import { firstSteps } from '../../src/cli/root-command.ts';
import { findDeadLinks } from '../support/links.ts';
import { blocksOf, commandsOf, missingLines, proseOf, sectionOf } from '../support/markdown.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const tree = await commandTree();
const inDocs = [...pagesIn('docs'), ...pagesIn('docs/reference')];
const forUsers = ['README.md', 'LIMITS.md', ...inDocs, ...pagesIn('stacks'), ...pagesIn('stacks/postgres')];
const flagNames = new Set(['--help', ...flagsBelow(tree)]);

function pagesIn(folder: string): readonly string[] {
  return readdirSync(join(root, folder))
    .filter((name) => name.endsWith('.md'))
    .map((name) => join(folder, name));
}

function flagsBelow({ flags, commands }: CommandInfo): readonly string[] {
  return [...flags.flatMap(({ names }) => names), ...commands.flatMap(flagsBelow)];
}

function read(name: string): string {
  return readFileSync(join(root, name), 'utf8');
}

function codeIn(page: string): readonly string[] {
  return [...proseOf(page).matchAll(/`([^`]+)`/g)].map(([, text = '']) => text);
}

function isKnown(word: string): boolean {
  return tree.commands.some(({ path }) => path[1] === word);
}

/** Longer phrases without a flag are quoted messages, such as `node n3 is down`. */
function isShortCall(text: string): boolean {
  return isKnown(/^([\w-]+)(?:\s[a-z]+)?(?:$|\s--)/.exec(text)?.[1] ?? '');
}

/** Flags that stand by themselves in the prose, and that no command has. */
function unknownFlags(page: string): readonly string[] {
  return codeIn(page)
    .flatMap((text) => /^--[\w-]+/.exec(text)?.[0] ?? [])
    .filter((flag) => !flagNames.has(flag));
}

/** The arguments of each call of tscluster in shell blocks and inline code. */
function callsIn(page: string): readonly (readonly string[])[] {
  const inBlocks = blocksOf(page)
    .flatMap(commandsOf)
    .map(({ line }) => line);
  // Prose leaves out the program's name, as in `service ls --quiet`.
  const inline = codeIn(page).map((text) => (isShortCall(text) ? `tscluster ${text}` : text));
  return [...inBlocks, ...inline]
    .flatMap((line) =>
      line
        .replace(/'[^']*'|"[^"]*"/g, 'TEXT')
        .replace(/ #.*/, '')
        .split(/[|;&<>()]/),
    )
    .flatMap((part) => /^\s*(?:sudo |\w+=\S+ |bin\/)*tscluster\s+(\S.*)/s.exec(part)?.[1] ?? [])
    .map((args) => args.trim().split(/\s+/));
}

/** The first word that is neither a subcommand, a flag nor an argument of `command`. */
function unknownWord(command: CommandInfo, [word, ...rest]: readonly string[]): string | undefined {
  if (word === undefined || ['--help', '-h', '--', 'COMMAND'].includes(word)) return undefined;
  if (/^-[a-z]{2,}$/.test(word)) return unknownWord(command, [word.slice(0, 2), `-${word.slice(2)}`, ...rest]);
  if (/^-./.test(word)) {
    const [name = '', value] = word.split('=');
    const flag = command.flags.find(({ names }) => names.includes(name));
    if (flag === undefined) return word;
    return unknownWord(command, flag.takesValue && value === undefined ? rest.slice(1) : rest);
  }
  if (command.commands.length === 0) return command.trailingCommand ? undefined : unknownWord(command, rest);
  const below = command.commands.find(({ path, aliases }) => [path.at(-1), ...aliases].includes(word));
  return below === undefined ? word : unknownWord(below, rest);
}

function unknownWords(page: string): readonly string[] {
  return callsIn(page).flatMap((args) => unknownWord(tree, translate(args, isKnown)) ?? []);
}

test.each(forUsers)('%s shows only commands, flags and links that exist', (name) => {
  expect([...unknownWords(read(name)), ...unknownFlags(read(name)), ...findDeadLinks(root, name)]).toEqual([]);
});

/** A paste on the wrong machine would cost data, so only these blocks keep a prompt. */
const destroys = /^(tscluster (leave|recover|restore)\b|apt-get purge |rm |ctr .* rm )/;

test.each(forUsers)('each shell block of %s can be pasted, unless it destroys something on one host', (name) => {
  for (const block of blocksOf(read(name))) {
    const commands = commandsOf({ ...block, hosts: [] });
    const prompts = [...new Set(commands.map(({ host }) => host))];
    const mustAsk = commands.some(({ line }) =>
      /^(tscluster (leave|recover|restore --from)|apt-get purge)\b/.test(line),
    );
    if (!mustAsk && prompts.every((prompt) => prompt === undefined)) continue;
    expect(prompts, block.text).toEqual([expect.stringMatching(/^host\d$/)]);
    expect(
      commands.filter(({ line }) => destroys.test(line)),
      block.text,
    ).not.toEqual([]);
  }
});

test('a block runs on the hosts that the paragraph before it names', () => {
  const block = '\n\n```sh\ntrue\n```\n\n';
  const page = `Run this as root on\n\`host2\` and \`host3\`:\n\n<!-- test: step -->${block}The files on \`host4\` stay:${block}`;
  expect(
    blocksOf(page)
      .flatMap(commandsOf)
      .map(({ host }) => host),
  ).toEqual(['host2', 'host3', undefined]);
});

test.each([...pagesIn('.'), ...pagesIn('design')])('%s has no dead link', (name) => {
  expect(findDeadLinks(root, name)).toEqual([]);
});

test('a wrong command, flag, link or line of output is noticed', () => {
  const page = '`tscluster node lst` [a](no.md) [b](#no)\n```sh\nh1# true | tscluster init \\\n --fast\n```\n';
  expect([...unknownWords(page), ...findDeadLinks(root, 'README.md', page)]).toEqual(['--fast', 'lst', 'no.md', '#no']);
  expect(unknownWords('`volume mv`, `stack rm --all`, `node n3 is down`')).toEqual(['mv', '--all']);
  expect(unknownFlags('`--replicas 3`, `--copies 3`')).toEqual(['--copies']);
  expect(missingLines('… web  3/3\n… db  1/1\n', 'x web 3/3\ny db 0/1\n')).toEqual(['… db  1/1']);
});

test('the first steps of the help use commands and flags that exist', () => {
  const page = `\`\`\`sh\n${firstSteps}\n\`\`\`\n`;
  expect(callsIn(page)).not.toEqual([]);
  expect(unknownWords(page)).toEqual([]);
});

test('the examples of the manual wait with one flag', () => {
  const calls = ['README.md', ...inDocs].flatMap((name) => callsIn(read(name)));
  expect(calls.filter((args) => args.includes('--wait'))).toEqual([]);
});

test("the README's comparison with Swarm has the benchmark's figures", () => {
  const rows = [...sectionOf(read('README.md'), 'Beside Docker Swarm').matchAll(/\| (\d.*?) +\| (\d.*?) +\|/g)];
  expect(rows).not.toEqual([]);
  const shown = rows.map(([, swarm, own]) => `| ${swarm}…| ${own}`).join('\n');
  expect(missingLines(shown, read('bench/RESULTS.md'))).toEqual([]);
});

test('the contents link to every other page', () => {
  expect(inDocs.filter((name) => !read('docs/README.md').includes(`(${relative('docs', name)})`))).toEqual([
    'docs/README.md',
  ]);
});

test('the reference is current (npm run docs)', async () => {
  for (const [name, text] of Object.entries(await referencePages())) expect(read(name)).toBe(text);
});

test("each command's section of the reference names all its flags", () => {
  const sections = read('docs/reference/commands.md').split(/^#+ /m);
  const missing = allCommands(tree).flatMap(({ path, flags }) => {
    const own = sections.find((text) => text.startsWith(`${path.join(' ')}\n`));
    const text = own.includes('(settings.md#') ? own + read('docs/reference/settings.md') : own;
    const named = codeIn(text).flatMap((code) => code.split(/[ ,/]/));
    return flags.flatMap(({ names }) => names.filter((name) => !named.includes(name)).map((name) => [...path, name]));
  });
  expect(missing).toEqual([]);
});
