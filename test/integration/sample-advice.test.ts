/** The stacks that we ship are examples to follow, so the list of problems finds no loss in them. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { TestApi } from '../../src/api/testing/fake-node.ts';
import { runCommand } from '../../src/cli/testing/fake-daemon.ts';
import { createClient } from '../../src/client/index.ts';
import { serviceProblems } from '../../src/problems/services.ts';

const projects = ['blog', 'etcd', 'orders', 'postgres', 'shop'].map((name) => `${name}/compose.yaml`);
const samples = ['backup.yml', 'hello.yml', 'pair.yml', 'traefik.yml', 'monitoring/stack.yml', ...projects];

test.each(samples)('stacks/%s gets no advice about its volumes', async (name) => {
  const [api, top] = [await TestApi.make(), mkdtempSync(join(tmpdir(), 'tsc-samples-'))];
  await api.app.listen({ path: join(top, 'api.sock') });
  onTestFinished(() => api.app.close().then(() => rmSync(top, { recursive: true })));
  const env = {
    TSCLUSTER_HOST: `unix://${top}/api.sock`,
    PATH: process.env['PATH'],
    DB_PASSWORD: 'x',
    ADMIN_PASSWORD: 'x',
  };
  const findPaths = async () => [{ Hostname: 'n1', State: 'answered', Paths: [] }];
  const run = async (args: readonly string[], stdin: string) => {
    const world = {
      env,
      stdin,
      createClient: async (endpoint) => Object.assign(createClient(endpoint), { findPaths }),
    };
    const { code, stderr } = await runCommand(args, world);
    expect(code, stderr).toBe(0);
  };
  const path = fileURLToPath(new URL(`../../stacks/${name}`, import.meta.url));
  const { services, secrets = {} } = parse(readFileSync(path, 'utf8'), { merge: true });
  for (const key of Object.keys(secrets).filter((one) => secrets[one].external))
    await run(['secret', 'create', key, '-'], 'x');
  const images = Object.fromEntries(Object.keys(services).map((key) => [key, { image: services[key].image ?? key }]));
  await run(
    ['stack', 'deploy', '-d', '--resolve-image', 'never', '-c', path, '-c', '-', 'app'],
    JSON.stringify({ services: images }),
  );
  const { view } = api.node.store;
  const deployed = [...view.list('service')];
  expect(deployed).toHaveLength(Object.keys(services).length);
  expect(deployed.flatMap(serviceProblems(view, 0)).filter(({ check }) => check === 'volumes')).toEqual([]);
});
