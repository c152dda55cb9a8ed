/** The last release's client and this one make the same services of the files in `stacks/`. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { TestApi } from '../../src/api/testing/fake-node.ts';
import { runCommand } from '../../src/cli/testing/fake-daemon.ts';
import { createClient } from '../../src/client/index.ts';
import { execute, projectDir } from '../e2e/hosts.ts';
import { hasPreviousCommit, lastRelease, previousProgram } from '../e2e/previous-version.ts';

const stacks = join(projectDir, 'stacks');
const readFile = (path: string) => parse(readFileSync(join(stacks, path), 'utf8'), { merge: true });
const samples = readdirSync(stacks, { recursive: true }).filter(
  (path) => /\.ya?ml$/.test(path) && readFile(path).services !== undefined,
);

/** The node has no agent here, so this answers for it: it has none of the bound paths. */
async function serveApi(dir: string): Promise<TestApi> {
  const api = await TestApi.make();
  await api.app.ready();
  const server = createServer((request, response) => {
    if (!request.url.endsWith('/plan/paths')) return api.app.routing(request, response);
    response.setHeader('Content-Type', 'application/json');
    response.end(JSON.stringify([{ Hostname: 'n1', State: 'answered', Paths: [] }]));
  });
  await new Promise((resolve) => server.listen(join(dir, 'api.sock'), resolve));
  onTestFinished(async () => {
    server.close().closeAllConnections();
    await api.app.close();
  });
  return api;
}

test.skipIf(!hasPreviousCommit(lastRelease)).each(samples)(
  "a deploy of stacks/%s changes no service that the last release's client has deployed",
  async (path) => {
    const dir = mkdtempSync(join(tmpdir(), 'tsc-samples-'));
    onTestFinished(() => rmSync(dir, { recursive: true }));
    const [api, program] = await Promise.all([serveApi(dir), previousProgram(lastRelease)]);
    const host = `unix://${dir}/api.sock`;
    const env = { TSCLUSTER_HOST: host, HOME: dir, PATH: process.env['PATH'], DB_PASSWORD: 'x', ADMIN_PASSWORD: 'x' };
    const run = (args: readonly string[], stdin = '') => runCommand(args, { env, stdin, createClient });
    const { services, secrets = {} } = readFile(path);
    for (const key of Object.keys(secrets)) if (secrets[key].external) await run(['secret', 'create', key, '-'], 'x');
    const images = Object.entries(services).map(([key, { image = key }]) => [key, { image }]);
    writeFileSync(join(dir, 'images.yml'), JSON.stringify({ services: Object.fromEntries(images) }));
    const deploy = ['stack', 'deploy', '-d', '-c', join(stacks, path), '-c', join(dir, 'images.yml'), 'app'];
    const listServices = () =>
      Array.from(api.node.store.view.list('service'), ({ id, spec, specVersion, next }) => [
        id,
        spec,
        specVersion,
        next,
      ]);

    const first = await execute(process.execPath, [program, ...deploy], { env });
    expect(first.code, first.stderr).toBe(0);
    const before = listServices();
    expect(before).toHaveLength(images.length);
    const { code, stderr } = await run(deploy);
    expect([code, listServices()], stderr).toEqual([0, before]);
  },
);
