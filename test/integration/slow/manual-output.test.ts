/**
 * The samples of `stack diff`, `service explain`, failed deploys and `doctor` in the manual are
 * what a terminal shows on `tscluster dev`, word for word. Only ids and times may be left out.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { runCommand } from '../../../src/cli/testing/fake-daemon.ts';
import { realClock } from '../../../src/lib/real.ts';
import { beCalm } from '../../e2e/cluster.ts';
import { DevHosts } from '../../e2e/dev.ts';
import { blocksIn } from '../../e2e/guide.ts';
import { commandsOf } from '../../support/markdown.ts';
import { Screen } from '../../support/screen.ts';

/** The first text block under a heading. With `isEnd`, it shows only the output's last lines. */
interface Sample {
  readonly page: string;
  readonly heading: string;
  readonly isEnd?: boolean;
}

const columns = 120;
const idPattern = /\b(?:(?<=Task |\()[a-z0-9]{12}|[a-z0-9]{25})\b/g;
const timePattern = /less than a second|about a minute|\d+ (?:second|minute)s?/g;

let dev: DevHosts;

beforeAll(async () => {
  dev = await DevHosts.up(3);
  await dev.hosts[0].ok(beCalm);
});
afterAll(() => dev?.down('SIGKILL'));

/** Runs a line of a page on a terminal. It must exit with 0, or as its `# exits with N` says. */
async function run(line: string): Promise<string> {
  const [variables, command] = line.replace(/ +#.*/, '').split(/ ?tscluster /);
  const assigned = variables.split(' ').map((one) => one.split('='));
  const env = { ...Object.fromEntries(assigned), TSCLUSTER_HOST: `unix://${dev.hosts[0].socket}` };
  const screen = new Screen(columns, 50);
  const world = { env, cwd: dev.dir, clock: realClock, stdout: screen, stderr: screen };
  const { code } = await runCommand(command.split(' '), world);
  const shown = `${(await screen.read()).join('\n')}\n`;
  expect(code, `${line}\n${shown}`).toBe(Number(/# exits with (\d+)/.exec(line)?.[1] ?? 0));
  return shown;
}

/** Saves the sample's files, and runs its commands but the last, which it returns. */
async function prepare({ page, heading }: Sample): Promise<string> {
  const blocks = blocksIn(page, heading);
  for (const { kind, text } of blocks)
    if (kind === 'yaml') writeFileSync(join(dev.dir, /^# (\S+)/.exec(text)[1]), text);
  const lines = blocks.flatMap(commandsOf).map(({ line }) => line);
  for (const line of lines.slice(0, -1)) await run(line);
  return lines.at(-1);
}

/** Names the nodes as the manual does, and puts `…` in place of ids and times. */
function rewriteForPage(output: string): string {
  return output
    .replace(/\bn(\d)( {5,})?\b/g, (_, number, padding = '   ') => `host${number}${padding.slice(3)}`)
    .replace(idPattern, '…')
    .replace(timePattern, '…');
}

function expectSample({ page, heading, isEnd }: Sample, output: string): void {
  const { text } = blocksIn(page, heading).find(({ kind }) => kind === 'text');
  const real = rewriteForPage(output);
  const compared = isEnd ? real.split('\n').slice(-text.split('\n').length).join('\n') : real;
  const advice =
    `The output has changed. If that is meant, copy ${isEnd ? 'the end of ' : ''}this text into the block ` +
    `under "${heading}" in ${page}, and check the sentences around it:\n\n${real}\n`;
  expect(compared, advice).toBe(text);
}

/** Waits until the cluster has these problems, and no others but advice. */
async function awaitProblems(...codes: readonly string[]): Promise<void> {
  const listCodes = async () => {
    const { problems } = JSON.parse((await dev.hosts[0].cli(['doctor', '--format', 'json'])).stdout);
    return problems.flatMap(({ code, level }) => (level === 'advice' ? [] : code)).sort();
  };
  await expect.poll(listCodes).toEqual(codes);
}

/** Deploys the stack `shop` with the image `shop:1`, and then `shop:2`, in which one service fails. */
async function failDeploy(describeServices: (isBad: boolean) => object): Promise<string> {
  const deploy = (isBad: boolean) => {
    writeFileSync(join(dev.dir, 'compose.yaml'), JSON.stringify({ services: describeServices(isBad) }));
    return run(`VERSION=${isBad ? 2 : 1} tscluster stack deploy --detach=false shop # exits with ${Number(isBad)}`);
  };
  await deploy(false);
  const output = await deploy(true);
  await run('tscluster stack rm --detach=false shop');
  return output;
}

test('the sample of stack diff is real', async () => {
  const sample = { page: 'docs/deploying.md', heading: 'See what a deploy would change' };
  const diff = await prepare(sample);
  await expect.poll(() => run('tscluster service ls --format {{.Replicas}}')).toBe('3/3\n');
  expectSample(sample, await run(diff));
  await run('tscluster stack rm --detach=false shop');
});

test('the sample of a release that crashes is real', async () => {
  const deploy = { replicas: 2, update_config: { order: 'start-first', failure_action: 'rollback' } };
  const crash = ['sh', '-c', 'echo FATAL: DATABASE_URL is not set; exit 3'];
  const output = await failDeploy((isBad) => ({
    web: { image: 'shop:$VERSION', deploy, ...(isBad && { command: crash }) },
  }));
  expectSample({ page: 'docs/deploying.md', heading: 'Waiting for the result', isEnd: true }, output);
});

test('the sample of a migration that fails is real', async () => {
  const crash = ['sh', '-c', 'echo ERROR: column email already exists; exit 1'];
  const output = await failDeploy((isBad) => ({
    migrate: { image: 'shop:$VERSION', restart: 'no', command: isBad ? crash : ['true'] },
    web: { image: 'shop:$VERSION', depends_on: { migrate: { condition: 'service_completed_successfully' } } },
  }));
  expectSample({ page: 'docs/deploying.md', heading: 'The migration fails', isEnd: true }, output);
});

test('the sample of service explain is real', async () => {
  const sample = { page: 'docs/placement.md', heading: 'A task stays pending' };
  const explain = await prepare(sample);
  await awaitProblems('no-node');
  expectSample(sample, await run(explain));
  await run('tscluster service rm search');
});

test("the samples of doctor and service ls, when a database's host has died, are real", async () => {
  await run('tscluster service create --name db --constraint node.hostname==n2 --mount source=data,target=/data redis');
  await run('tscluster service update --detach --constraint-rm node.hostname==n2 db');
  await run('tscluster update --node-grace 5s');
  await dev.hosts[0].ok(['dev', 'stop', 'n2']);
  await awaitProblems('node-down', 'volume-unavailable');
  await dev.hosts[0].ok(beCalm);
  const doctor = { page: 'docs/doctor.md', heading: 'An example', isEnd: true };
  expectSample(doctor, await run('tscluster doctor # exits with 1'));
  const waiting = { page: 'docs/volumes.md', heading: 'A task waits for its data', isEnd: true };
  expectSample(waiting, await run('tscluster service ls'));
});
