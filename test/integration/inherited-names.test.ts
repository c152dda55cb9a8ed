/** Words that every JavaScript object knows are text like any other, wherever users write them. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { TestApi } from '../../src/api/testing/fake-node.ts';
import { runCommand } from '../../src/cli/testing/fake-daemon.ts';
import { canonicalArchitecture } from '../../src/model/values/platform.ts';

let api: TestApi;
let cwd: string;

beforeEach(async () => {
  api = await TestApi.make();
  cwd = mkdtempSync(join(tmpdir(), 'tsc-names-'));
  await api.app.listen({ path: join(cwd, 'api.sock') });
});
afterEach(async () => {
  await api.app.close();
  rmSync(cwd, { recursive: true });
});

const run = (line: string | string[], file: object = {}) =>
  runCommand(typeof line === 'string' ? line.split(' ') : line, {
    env: { TSCLUSTER_HOST: `unix://${cwd}/api.sock` },
    cwd,
    stdin: JSON.stringify(file),
  });
const specOf = (name: string) => api.node.store.view.serviceByName(name)?.spec ?? expect.fail(`no ${name}`);

describe.each(['constructor', '__proto__'])('%s', (word) => {
  test('is a variable that the shell does not set, a label, and an option of a volume', async () => {
    const mount = `dst=/d,volume-label=${word}=b,volume-opt=type=tmpfs,volume-opt=device=tmpfs`;
    const flags = `-e ${word} --label ${word}=a --mount ${mount}`;
    expect(await run(`service create -d --no-resolve-image --name web ${flags} x:1`)).toMatchObject({ code: 0 });
    const { Labels, TaskTemplate } = specOf('web');
    const { Env, Mounts } = TaskTemplate.ContainerSpec;
    expect(JSON.stringify([Env, Labels, Mounts[0].VolumeOptions.Labels])).toBe(
      `[["${word}"],{"${word}":"a"},{"${word}":"b"}]`,
    );
  });

  test('is no filter, and no label that an object lacks', async () => {
    expect((await run(`service ls -f ${word}=x`)).stderr).toContain(`invalid filter '${word}'`);
    await run('network create -d overlay back');
    await run('secret create key -');
    for (const noun of ['network', 'secret']) {
      const { stdout } = await run([noun, 'ls', '--format', `<{{.Label "${word}"}}>`]);
      expect(new Set(stdout.trim().split('\n'))).toEqual(new Set(['<>']));
    }
  });

  test.each(['secret', 'config', 'network'])('is no %s that a stack file does not declare', async (noun) => {
    const file = { services: { web: { image: 'x:1', [`${noun}s`]: [word] } } };
    const { stderr } = await run('stack diff --resolve-image never -c - app', file);
    expect(stderr).toContain(`undefined ${noun} "${word}"`);
  });

  test('is a variable that an override file adds', async () => {
    writeFileSync(
      join(cwd, 'base.yml'),
      JSON.stringify({ services: { web: { image: 'x:1', environment: { A: '1' } } } }),
    );
    const override = { services: { web: { environment: { [word]: '2' } } } };
    expect(await run('stack deploy -d --resolve-image never -c base.yml -c - app', override)).toMatchObject({
      code: 0,
    });
    expect(specOf('app_web').TaskTemplate.ContainerSpec.Env).toEqual(['A=1', `${word}=2`]);
  });

  test('is an architecture of that name', () => {
    expect(canonicalArchitecture(word)).toBe(word);
  });
});
