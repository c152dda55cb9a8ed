import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { runCommand } from '../testing/fake-daemon.ts';

let cwd = '';
beforeEach(() => {
  cwd = mkdtempSync(join(tmpdir(), 'tsc-config-'));
});
afterEach(() => rmSync(cwd, { recursive: true }));

function showConfig(text: string, ...flags: string[]) {
  writeFileSync(join(cwd, 'compose.yaml'), text);
  return runCommand(['stack', 'config', ...flags], { cwd, env: {}, createClient: expect.fail });
}

const service = (keys: string) => `services:\n  a: { image: x, ${keys} }\n`;

test.each([
  [service('deploy: { placement: { constraints: [node.role=manager] } }'), /compose.yaml:2: services.a: .*node.role=/],
  [service('deploy: { update_config: { failure_action: Rollback. } }'), /failure action Rollback/],
  [service('networks: [none-such], volumes: ["data:/d"]'), /2 errors:\n.*undefined network.*\n.*undefined volume/],
  [`${service('secrets: [key]')}secrets: { key: { file: gone } }`, /compose.yaml:3: .*no such file/],
  [`${service('ports: ["80:80"]')}  b: { image: x, x-routes: ["b.test:80"] }`, /tcp\/80 cannot be published/],
  ['services: { a: { user: "1" } }', /no image specified/],
])('%j is printed with exit code 0, and a warning', async (text, reason) => {
  const { code, stdout, stderr } = await showConfig(text);
  expect([code, stdout]).toEqual([0, expect.stringMatching(/^version: "3.13"\nservices:\n {2}a:/)]);
  expect(stderr).toMatch(/^WARNING: a deploy would be refused: /);
  expect(stderr).toMatch(reason);
});

test.each([
  service('volumes: ["./data:/d"], deploy: { placement: { constraints: [node.role==manager] } }'),
  'services: { a: { build: . } }',
  `${service('secrets: [key]')}secrets: { key: { external: true } }`,
])('%j gets no warning', async (text) => {
  expect(await showConfig(text)).toMatchObject({ code: 0, stderr: '' });
});

test('a file whose variables are not replaced is not checked', async () => {
  const text = service('deploy: { placement: { constraints: ["${WHERE}"] } }');
  expect(await showConfig(text, '--skip-interpolation')).toMatchObject({ code: 0, stderr: '' });
});

test("a secret's pipe is not read", async () => {
  execFileSync('mkfifo', [join(cwd, 'pipe')]);
  const text = `${service('secrets: [key]')}secrets: { key: { file: pipe } }`;
  expect(await showConfig(text)).toMatchObject({ code: 0, stderr: '' });
});

test("the stack's name is the argument, as for a deploy, and is printed", async () => {
  const text = `name: shop\n${service('user: "${COMPOSE_PROJECT_NAME}"')}`;
  expect((await showConfig(text)).stdout).toMatch(/^name: shop$.*user: shop$/ms);
  expect((await showConfig(text, 'staging')).stdout).toMatch(/^name: staging$.*user: staging$/ms);
  expect((await showConfig('name: $N', '--skip-interpolation')).stdout).toMatch(/^name: \$N$/m);
});
