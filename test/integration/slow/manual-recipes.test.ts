/** The README's first deploy and the manual's recipes for releases work as printed, on `tscluster dev`. */
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { parse, stringify } from 'yaml';
import { savedFiles, tarOf } from '../../../src/client/testing/archives.ts';
import { beCalm } from '../../e2e/cluster.ts';
import { DevHosts } from '../../e2e/dev.ts';
import { blocksIn } from '../../e2e/guide.ts';
import { execute, projectDir } from '../../e2e/hosts.ts';
import { type Block, missingLines } from '../../support/markdown.ts';

/** Stands in for the builder. Each build gives the archive that the test has written last. */
const docker = `#!/bin/sh
case "$*" in
  *--help) echo --load --provenance ;;
  save*) cat "\${0%/*}/image.tar" ;;
esac`;

let dev: DevHosts;
let project: string;

beforeAll(async () => {
  dev = await DevHosts.up(1);
  await dev.hosts[0].ok(beCalm);
  mkdirSync(join(dev.dir, 'bin'));
  writeFileSync(join(dev.dir, 'bin/docker'), docker, { mode: 0o755 });
});
afterAll(() => dev?.down('SIGKILL'));
beforeEach(() => {
  project = mkdtempSync(join(dev.dir, 'project-'));
});

/** Runs a script, in which every command must succeed, and returns all its output. */
async function run(script: string): Promise<string> {
  const PATH = `${dev.dir}/bin:${projectDir}/bin:${process.env['PATH']}`;
  const env = { PATH, HOME: dev.dir, TSCLUSTER_HOST: `unix://${dev.hosts[0].socket}` };
  const { code, stdout, stderr } = await execute('sh', ['-ec', `cd "$0"\n${script}`, project], { env });
  expect(code, stdout + stderr).toBe(0);
  return stdout + stderr;
}

/** Saves a file of a page. This cluster asks no CA, so it serves only names in `.localhost`. */
function save({ text }: Block): void {
  writeFileSync(join(project, /^# (\S+)/.exec(text)[1]), text.replaceAll('.example.com', '.localhost'));
}

/** Commits a release, which the next build turns into an image of its own. */
async function commit(release: string): Promise<void> {
  const architecture = process.arch === 'x64' ? 'amd64' : 'arm64';
  writeFileSync(join(dev.dir, 'bin/image.tar'), tarOf(savedFiles(['x:1'], [release], architecture)));
  writeFileSync(join(project, 'Dockerfile'), `FROM scratch\n# ${release}\n`);
  await run('git init -q; git add .; git -c user.name=test -c user.email= commit -qm release');
}

const listImages = (service: string) =>
  run(`tscluster service ps --filter desired-state=running --format {{.Image}} ${service} | sort`);
const readImage = (service: string) =>
  run(`tscluster service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Image}} ${service}`);

test("the README's first deploy builds an image and gives it a route", async () => {
  const [file, deploy] = blocksIn('README.md');
  save(file);
  await commit('readme');
  expect(await run(deploy.text)).not.toContain('WARNING');
  expect(await run('tscluster route ls')).toMatch(/shop\.localhost.*shop_web/);
  await run('tscluster stack rm shop');
});

test('production gets the image of staging without a warning, and a preview comes and goes beside both', async () => {
  const [staging, secrets] = blocksIn('docs/staging.md', 'Staging beside production');
  const [example, promotion] = blocksIn('docs/staging.md', 'Build once, then promote');
  const [preview, removal] = blocksIn('docs/staging.md', 'A preview of each branch');
  const deploy = { update_config: { monitor: '10ms' } };
  const services = {
    web: { ...parse(example.text).services.web, 'x-routes': ['shop.localhost:80'], deploy },
    api: { image: 'nginx', volumes: ['data:/data'], deploy },
  };
  writeFileSync(join(project, 'compose.yaml'), stringify({ services, volumes: { data: {} } }));
  // Simulated programs listen only on port 80.
  save({ ...staging, text: staging.text.replace('port: 3000', 'port: 80') });
  await run(secrets.text.replace(/.*stack deploy.*/, ''));
  await commit('main');

  expect(await run(promotion.text)).not.toContain('WARNING');
  const promoted = await readImage('shop_web');
  expect(promoted).toBe(await readImage('staging_web'));

  await commit('branch');
  expect(await run(preview.text)).not.toContain('WARNING');
  expect(await run('tscluster route ls')).toMatch(/pr-12\.localhost.*pr-12_web/);
  expect(await readImage('pr-12_web')).not.toBe(promoted);
  await run(removal.text);
  expect(await run('tscluster service ls; tscluster volume ls; tscluster route ls')).not.toContain('pr-12');
  expect(await readImage('shop_web')).toBe(promoted);
  await run('tscluster stack rm shop staging');
});

test("customers' domains come and go with a generated file, and restart no task", async () => {
  const [recipe] = blocksIn('docs/https.md', "Your customers' own domains");
  const web = { image: 'nginx', 'x-routes': ['saas.localhost:80'], deploy: { update_config: { monitor: '10ms' } } };
  writeFileSync(join(project, 'compose.yaml'), stringify({ services: { web } }));
  const deploy = (...domains: string[]) => {
    writeFileSync(join(project, 'domains.txt'), domains.map((domain) => `${domain}\n`).join(''));
    return run(`${recipe.text.replace(/ shop$/m, ' saas')}\n`);
  };
  const port = /web\.localhost:(\d+)\//.exec(dev.introduction)[1];
  const ask = async (name: string) => {
    const [response] = await once(get({ host: '127.0.0.1', port, headers: { host: `${name}.localhost` } }), 'response');
    return response.resume().statusCode;
  };
  const askAll = () => Promise.all(['saas', 'ann', 'bob'].map(ask));
  await deploy();
  const tasks = await run('tscluster service ps -q saas_web');
  await deploy('ann.localhost\r', 'Bob.localhost', 'x.localhost:80"], image: "other');
  await expect.poll(askAll).toEqual([200, 200, 200]);
  await deploy('bob.localhost');
  await expect.poll(askAll).toEqual([200, 404, 200]);
  expect(await run('tscluster service ps -q saas_web')).toBe(tasks);
  await run('tscluster stack rm saas');
});

test('only the login service of the recipe has a route', async () => {
  const [file, commands] = blocksIn('docs/https.md', 'A login service in front of a site');
  save(file);
  writeFileSync(join(project, 'client-secret.txt'), 'secret\n');
  // No simulated program listens on its port.
  await run(commands.text.replace('stack deploy', '$& --detach'));
  expect((await run('tscluster route ls')).match(/^http\S+ +wiki_\w+/gm)).toEqual([expect.stringMatching(/_login$/)]);
  await run('tscluster stack rm wiki');
});

test('a canary stays on one replica until it is rolled back or promoted', async () => {
  const [shop, first] = blocksIn('docs/deploying.md', 'See what a deploy would change');
  const [canary, begin, shown, promote] = blocksIn('docs/deploying.md', 'A canary');
  const [deploy, list] = begin.text.split('\n');
  const beginCanary = async () => {
    await run(deploy);
    await expect.poll(async () => missingLines(shown.text, await run(list))).toEqual([]);
    expect(await listImages('shop_web')).toBe('nginx:1.26\nnginx:1.26\nnginx:1.27\n');
  };
  save({ ...shop, text: shop.text.replace('replicas: 3', '$&, update_config: { monitor: 10ms }') });
  save(canary);
  await run(first.text.split('\n')[0]);

  await beginCanary();
  await run('tscluster stack rollback shop');
  expect(await listImages('shop_web')).toBe('nginx:1.26\n'.repeat(3));

  await beginCanary();
  await run(promote.text);
  expect(await listImages('shop_web')).toBe('nginx:1.27\n'.repeat(3));
});
