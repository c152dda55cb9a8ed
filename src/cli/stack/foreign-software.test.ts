/** What a plan says of files that were written for one host, by this client and the real API. */

import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { TestApi } from '../../api/testing/fake-node.ts';
import { createClient } from '../../client/index.ts';
import { runCommand } from '../testing/fake-daemon.ts';

const makeDigest = (letter: string) => `sha256:${letter.repeat(64)}`;
const said = { port: 'leads past the', upload: 'only root can read' };

/** The node has no agent here, so this answers for it: it has none of the bound paths. */
function connect(endpoint) {
  const findPaths = async () => [{ Hostname: 'host-n1', State: 'answered', Paths: [] }];
  return Object.assign(createClient(endpoint), { findPaths });
}

async function makeCluster() {
  const api = await TestApi.make();
  const cwd = mkdtempSync(join(tmpdir(), 'tsc-cli-'));
  await api.app.listen({ path: join(cwd, 'api.sock') });
  onTestFinished(async () => {
    await api.app.close();
    rmSync(cwd, { recursive: true });
  });
  api.node.resolveImage = async () => ({ mediaType: '', size: 1, platforms: [], digest: makeDigest('a') });
  const run = async (line: string | string[], file: object = {}, variables = {}) => {
    const env = { ...variables, PATH: process.env.PATH, TSCLUSTER_HOST: `unix://${cwd}/api.sock` };
    const words = Array.isArray(line) ? line : line.split(' ');
    const { code, stderr } = await runCommand(words, { env, cwd, createClient: connect, stdin: JSON.stringify(file) });
    expect(code, stderr).toBe(0);
    return stderr;
  };
  const shared = { secrets: { staff: { content: 'ann:pw' } }, volumes: { data: {} } };
  const deploy = (web: object) =>
    run('stack deploy -d -c - app', { ...shared, services: { web: { image: 'x', ...web } } });
  return { cwd, run, deploy };
}

describe('a published port', () => {
  test.each([
    [['0.0.0.0:8080:80'], ',auth=staff', 1],
    [['0.0.0.0::80'], ',allow=192.0.2.1', 1],
    [['0.0.0.0:8080:80', '0.0.0.0:8081:80'], ',auth=staff', 1],
    [['10.0.0.1:8080:80'], ',auth=staff', 1],
    [[{ target: 80, published: 8080, mode: 'host', host_ip: '0.0.0.0' }], ',auth=staff', 1],
    [['8080:80'], ',auth=staff', 0],
    [['127.0.0.1:8080:80'], ',auth=staff', 0],
    [['222:22', '8080:80/udp'], ',auth=staff', 0],
    [['8080:80'], '', 0],
  ])('%j beside two routes with "%s" gets %i warnings', async (ports, guard, count) => {
    const { deploy } = await makeCluster();
    const text = await deploy({ ports, 'x-routes': ['a', 'b'].map((host) => `${host}:80,tls=off${guard}`) });
    expect(text.split(said.port).length - 1).toBe(count);
  });

  test.each(['8080:80', 'target=80,mode=host'])(
    '%s from a flag is warned of once, and the printed flag removes it',
    async (port) => {
      const { deploy, run } = await makeCluster();
      await deploy({ 'x-routes': ['a:80,tls=off,auth=staff'] });
      const update = (flags: string) => run(`service update -d ${flags} app_web`);
      const [remedy] = /--publish-rm [^)]+/.exec(await update(`--publish-add ${port}`));
      expect(await update('--env-add A=1')).not.toContain(said.port);
      expect(await update(`${remedy} --route-add b:80,tls=off`)).not.toContain(said.port);
    },
  );
});

test.each([
  ['./config', './config/passwd', 0o600],
  ['./config/passwd', './config/passwd', 0o640],
  ['./config', './config', 0o700],
])('an upload of %s in which %s is private has a notice, which both remedies end', async (source, path, mode) => {
  const { cwd, deploy } = await makeCluster();
  mkdirSync(join(cwd, 'config'));
  writeFileSync(join(cwd, 'config/passwd'), 'ann:pw');
  execFileSync('chmod', ['-R', 'a+rX', 'config'], { cwd });
  chmodSync(join(cwd, path), mode);
  const volumes = [`${source}:/config:ro`];
  const text = await deploy({ volumes });
  expect(text).toContain(`${said.upload} ${path}. `);
  expect(text).not.toContain('WARNING');
  expect(await deploy({ volumes })).not.toContain(said.upload);
  expect(await deploy({ volumes, user: '1883' })).not.toContain(said.upload);
  execFileSync('chmod', [/"chmod (\S+)"/.exec(text)[1], path], { cwd });
  expect(await deploy({ volumes })).not.toContain(said.upload);
});

const stacks = fileURLToPath(new URL('../../../stacks', import.meta.url));
const examples = readdirSync(stacks, { recursive: true })
  .filter((path) => /\.ya?ml$/.test(path))
  .map((path) => [path, parse(readFileSync(join(stacks, path), 'utf8'), { merge: true })])
  .filter(([, { services }]) => services !== undefined);

test.each(examples)('stacks/%s gets none of these, when it is deployed and changed', async (path, file) => {
  const { run } = await makeCluster();
  const secrets = Object.entries(file.secrets ?? {});
  const variables = Object.fromEntries(
    secrets.flatMap(([, { environment }]) => (environment ? [[environment, 'pw']] : [])),
  );
  for (const [name, { external }] of secrets) if (external) await run(`secret create ${name} -`);
  for (const RELEASE of ['1', '2']) {
    const changed = Object.entries(file.services).map(([key, { image = key }]) => [
      key,
      { image, environment: { RELEASE } },
    ]);
    const words = ['stack', 'deploy', '-d', '-c', join(stacks, path), '-c', '-', 'app'];
    const text = await run(words, { services: Object.fromEntries(changed) }, variables);
    for (const warning of [...Object.values(said), 'only on 127.0.0.1', 'differs from the file'])
      expect(text).not.toContain(warning);
  }
});
