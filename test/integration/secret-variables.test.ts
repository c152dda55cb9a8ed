/** A secret as a variable, through the command line and the API on a store in memory. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { describe, expect, onTestFinished, test } from 'vitest';
import { TestApi } from '../../src/api/testing/fake-node.ts';
import { runCommand } from '../../src/cli/testing/fake-daemon.ts';
import { listSecretVariables, toVariable } from '../../src/model/services/secret-variables.ts';

const longest = 128 * 1024 - 'URL=\0'.length;

async function makeCluster() {
  const api = await TestApi.make();
  const cwd = mkdtempSync(join(tmpdir(), 'tsc-variables-'));
  await api.app.listen({ path: join(cwd, 'api.sock') });
  onTestFinished(async () => {
    await api.app.close();
    rmSync(cwd, { recursive: true });
  });
  const env = { TSCLUSTER_HOST: `unix://${cwd}/api.sock` };
  const cli = (line: string, stdin = '') => runCommand(line.split(' '), { env, cwd, stdin });
  const deploy = (web: object, content = 'postgres://one') =>
    cli(
      'stack deploy -d --resolve-image never -c - app',
      JSON.stringify({ services: { web: { image: 'x', ...web } }, secrets: { url: { content }, other: { content } } }),
    );
  const { view } = api.node.store;
  const readContainer = (name = 'app_web') => view.serviceByName(name).spec.TaskTemplate.ContainerSpec;
  const readVariables = (name?: string) =>
    [...listSecretVariables(readContainer(name))].map(([variable, { SecretID, SecretName }]) =>
      toVariable(variable, SecretName, view.get('secret', SecretID).spec.Data),
    );
  const countWrites = () => [...view.list('secret'), ...view.list('service')].map(({ meta }) => meta.version);
  return { api, cwd, cli, deploy, readContainer, readVariables, countWrites };
}

const asUrl = { secrets: [{ source: 'url', 'x-env': 'URL' }] };
const create = 'service create -d --no-resolve-image --name web';

describe('the value', () => {
  const read = (content: string | Buffer) => toVariable('URL', 'url', Buffer.from(content).toString('base64'));

  test.each([
    ['a\n', 'a'],
    ['a\r\n', 'a'],
    ['\ufeffa', 'a'],
    ['a\n\n', 'a\n'],
    ['a\nb\n', 'a\nb\n'],
    ['a\r\nb\r\n', 'a\r\nb\r\n'],
    [' a=b\n{{c}} ', ' a=b\n{{c}} '],
  ])('of %j is %j', (content, value) => {
    expect(read(content)).toBe(`URL=${value}`);
  });

  test('is any single line, without its newline', async () => {
    const texts = fc.string({ unit: 'binary' }).filter((text) => !/\0|^\ufeff|\r$|\n/.test(text));
    await fc.assert(
      fc.property(texts, (text) => read(`${text}\n`) === `URL=${text}`),
      { seed: 1 },
    );
  });

  test('is refused if it is no UTF-8', () => {
    expect(() => read(Buffer.from('a\ncaf\xe9', 'latin1'))).toThrow('it is not UTF-8 in line 2');
  });
});

test('a stack file sets variables beside the file, and the plan names them', async () => {
  const { cli, deploy, readContainer, readVariables, countWrites } = await makeCluster();
  const secrets = [...asUrl.secrets, { source: 'url', 'x-env': 'SECOND' }];
  await deploy({ secrets: ['url'] });
  expect((await deploy({ secrets })).code).toBe(0);
  expect(readVariables()).toEqual(['URL=postgres://one', 'SECOND=postgres://one']);
  expect(readContainer().Secrets.filter(({ File }) => File.Name === 'url')).toHaveLength(1);
  expect((await cli('service history app_web')).stdout).toContain('x-env');
  expect((await cli('service inspect --pretty app_web')).stdout).toContain('URL=<secret app_url>');
  const before = countWrites();
  await deploy({ secrets });
  expect(countWrites()).toEqual(before);
});

test('a later file gives the variable to another secret', async () => {
  const { cwd, cli, readContainer, readVariables } = await makeCluster();
  for (const name of ['dev', 'prod']) {
    const web = { image: 'x', secrets: [{ source: name, 'x-env': 'URL' }] };
    writeFileSync(join(cwd, name), JSON.stringify({ services: { web }, secrets: { [name]: { content: name } } }));
  }
  expect((await cli('stack deploy -d --resolve-image never -c dev -c prod app')).code).toBe(0);
  expect(readVariables()).toEqual(['URL=prod']);
  expect(readContainer().Secrets.map(({ File }) => File.Name)).toContain('dev');
});

test('a one-off may set the variable itself', async () => {
  const { api, deploy, readContainer, readVariables } = await makeCluster();
  await deploy({ secrets: [...asUrl.secrets, { source: 'url', 'x-env': 'SECOND' }] });
  await api.post('/tscluster/services/app_web/one-off', { Env: ['URL=mine'] });
  const name = [...api.node.store.view.list('service')].find(({ spec }) => spec.Name !== 'app_web')?.spec.Name;
  expect([readContainer(name).Env, readVariables(name)]).toEqual([['URL=mine'], ['SECOND=postgres://one']]);
});

test('the flags add, rotate and remove a variable', async () => {
  const { cli, readVariables } = await makeCluster();
  await cli('secret create url -', 'one\n');
  await cli(`${create} --secret source=url,env=URL x`);
  await cli('secret update -d url -', 'two\n');
  expect(readVariables('web')).toEqual(['URL=two']);
  await cli('service update -d --secret-add source=url,env=OTHER web');
  expect(readVariables('web')).toEqual(['OTHER=two']);
  await cli('service update -d --secret-rm url web');
  expect(readVariables('web')).toEqual([]);
  expect((await cli('service update -d --config-add source=url,env=URL web')).stderr).toContain('invalid field key');
});

test.each([
  ['target=url', ['URL=two']],
  ['target=/run/secrets/url', ['URL=two']],
  ['target=url,env=URL', ['URL=two']],
  ['target=other', []],
])('a new secret with %s takes the place of a removed one, and sets %j', async (options, variables) => {
  const { cli, readVariables } = await makeCluster();
  await cli('secret create url -', 'one');
  await cli('secret create url2 -', 'two');
  await cli(`${create} --secret source=url,env=URL x`);
  expect((await cli(`service update -d --secret-rm url --secret-add source=url2,${options} web`)).code).toBe(0);
  expect(readVariables('web')).toEqual(variables);
});

test.each([
  ['a null byte', asUrl, 'hunter2\0', 'it has a null byte'],
  ['a value that is too long', asUrl, 'hunter2'.padEnd(longest + 1, 'x'), 'Linux allows 131071 bytes'],
  ['a name that environment sets', { ...asUrl, environment: { URL: 'x' } }, 'hunter2', 'remove URL from "environment"'],
  ['a name that is none', { secrets: [{ source: 'url', 'x-env': 'A=b' }] }, 'hunter2', "give a variable's name"],
  [
    'two secrets for a name',
    { secrets: [...asUrl.secrets, { source: 'other', 'x-env': 'URL' }] },
    'hunter2',
    'both set',
  ],
])('a deploy with %s is refused before any write', async (_, web, content, reason) => {
  const { deploy, countWrites } = await makeCluster();
  const { code, stderr } = await deploy(web, content);
  expect([code, countWrites(), stderr.includes('hunter2')]).toEqual([1, [], false]);
  expect(stderr).toContain(reason);
});

test('a rotation to a value that no variable can have is refused, unless the deploy gives the variable up', async () => {
  const { cli, deploy, readVariables, countWrites } = await makeCluster();
  expect((await deploy(asUrl, `${'x'.repeat(longest)}\n`)).code).toBe(0);
  const before = countWrites();
  for (const { code, stderr } of [await cli('secret update -d app_url -', 'a\0'), await deploy(asUrl, 'a\0')])
    expect([code, stderr.includes('null byte'), countWrites()]).toEqual([1, true, before]);
  expect((await cli('service update -d --env-add URL=x app_web')).stderr).toContain('--env-rm');
  expect([(await deploy({ secrets: ['url'] }, 'a\0')).code, readVariables()]).toEqual([0, []]);
});
