/** `npm run compare:compose`: reads generated projects here and with Compose. Exit code 1: they differ. */
import { parseArgs } from 'node:util';
import { parseSeeds } from '../sim/seed-range.ts';
import { composeProgram } from '../support/compose.ts';
import { compareProject, listComposeFlags } from './compare.ts';
import { differences } from './differences.ts';
import { generateProject } from './generate.ts';

const { values } = parseArgs({ options: { seeds: { type: 'string', default: '1..2000' }, seed: { type: 'string' } } });
const compose = composeProgram() ?? process.exit(1);
const print = (line: string) => process.stdout.write(`${line}\n`);

const results = [];
for (const seed of parseSeeds(values.seed ?? values.seeds)) {
  const project = generateProject(seed);
  if (values.seed !== undefined) {
    for (const [name, text] of Object.entries(project.files)) print(`# ${name}\n${text}\n`);
    print(`shell: ${JSON.stringify(project.shell)}\nflags: ${listComposeFlags(project).join(' ')}`);
  }
  const result = await compareProject(compose, project);
  for (const finding of result.unlisted) print(`seed ${seed}: ${JSON.stringify(finding)}`);
  results.push(result);
}

const count = (passes: (result) => boolean) => results.filter(passes).length;
const compared = results.reduce((sum, { valueCount }) => sum + valueCount, 0);
print(`${results.length} projects, ${compared} values compared`);
for (const side of ['none', 'both', 'Compose', 'tscluster'])
  print(`${count(({ refusedBy }) => refusedBy === side)} refused by ${side}`);
print(
  `${count(({ refusedBy, listed, unlisted }) => refusedBy === 'none' && listed.size + unlisted.length === 0)} with the same values`,
);
for (const one of differences) print(`  ${count(({ listed }) => listed.has(one))} listed: ${one.subject}`);
const failed = count(({ unlisted }) => unlisted.length > 0);
print(`${failed} with a difference that is not listed`);
process.exitCode = failed === 0 ? 0 : 1;
