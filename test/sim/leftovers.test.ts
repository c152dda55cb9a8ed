/** What commands say of things that they bring back or leave behind, with the real command line. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { Scene } from './scene.ts';

const quick = { update_config: { monitor: '100ms' } };

function write({ shell }: Scene, files: Record<string, string | object>): void {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(shell.dir, name)), { recursive: true });
    writeFileSync(join(shell.dir, name), typeof content === 'string' ? content : JSON.stringify(content));
  }
}

function deploy(scene: Scene, files: Record<string, string | object>) {
  write(scene, files);
  return scene.shell.run('stack deploy --resolve-image never --detach=false -q shop');
}

test('stack rm --volumes names each volume that it keeps, with a command that removes it', async () => {
  const scene = await Scene.make();
  await scene.sh('volume create shop_uploads', 'volume create shop_slot-2', 'volume create idle');
  const volumes = { own: {}, uploads: {}, slot: { name: 'shop_slot-{{.Task.Slot}}' } };
  const services = {
    web: { image: 'v1', volumes: ['own:/own', 'uploads:/uploads'], deploy: quick },
    pair: { image: 'v1', volumes: ['slot:/slot'], deploy: { ...quick, replicas: 2 } },
  };
  expect((await deploy(scene, { 'compose.yaml': { services, volumes } })).code).toBe(0);
  const list = async () => (await scene.shell.run('volume ls -q')).stdout.trim().split('\n');
  await scene.sh('stack stop shop'); // each further write would have to be given up again
  for (const name of (await list()).filter((one) => one.startsWith('shop_')))
    for (const host of scene.world.agents) scene.world.files.destroyed(name, host);

  const { code, stderr } = await scene.shell.run('stack rm --volumes shop');

  expect(code, stderr).toBe(0);
  const left = (await list()).filter((name) => name.startsWith('shop_'));
  expect(left).toContain('shop_uploads');
  expect(left).not.toContain('shop_own');
  const commands = [...stderr.matchAll(/run "(.*)"/g)].map(([, command]) => command);
  expect(commands).toEqual(left.map((name) => `tscluster volume rm ${name}`));
  await scene.sh(...commands);
  expect(await list()).toEqual(['data', 'idle']);
});

test('stack rm --volumes also gives up a volume that was lost with its node, so the next deploy starts', async () => {
  const scene = await Scene.make();
  const compose = (constraints: string[]) => ({
    services: { web: { image: 'v1', volumes: ['own:/own'], deploy: { ...quick, placement: { constraints } } } },
    volumes: { own: {} },
  });
  await deploy(scene, { 'compose.yaml': compose(['node.hostname==a4']) });
  scene.world.files.giveUp('shop_own', {});
  scene.world.agents.find(({ name }) => name === 'a4').powerOff();
  await scene.sh('node rm --force a4');
  expect(await scene.shell.ok('stack rm --volumes shop')).toContain('Removing volume shop_own');
  expect((await deploy(scene, { 'compose.yaml': compose([]) })).code).toBe(0);
});

test('stack rm --volumes says which other service still uses a volume that it keeps', async () => {
  const scene = await Scene.make();
  const services = { tool: { image: 'v1', volumes: ['data:/data:ro'], deploy: { replicas: 0 } } };
  await deploy(scene, { 'compose.yaml': { services, volumes: { data: { external: true } } } });
  expect((await scene.shell.run('stack rm --volumes shop')).stderr).toMatch(/data stays.* no longer used by db,/);
  await scene.expectData();
});

test('a drain does not wait for a volume that its service no longer mounts', async () => {
  const scene = await Scene.make();
  await scene.create('pg', '--mount source=old,target=/d v1');
  await scene.runs('pg');
  const [node] = scene.nodesOf('pg');
  await scene.sh('service update --no-resolve-image --leave-volume old --mount-rm /d pg');

  const { code, stdout, stderr } = await scene.shell.run(`node update --availability drain --detach=false ${node}`);

  expect(code, stderr).toBe(0);
  expect(stderr).toMatch(/no task waits for them: .*old/);
  expect(stdout + stderr).toContain('may be switched off');
  expect(scene.nodesOf('pg')).toEqual([expect.not.stringMatching(node)]);
});

test.each([
  ['/docker-entrypoint-initdb.d', 0, /^$/],
  ['/docker-entrypoint.d/own', 0, /^$/],
  ['/etc/nginx/templates', 1, /may be data/],
])('a folder that git does not track, mounted at %s, ends a deploy with %i', async (target, code, said) => {
  const scene = await Scene.make();
  const services = { web: { image: 'v1', volumes: [`./init:${target}`], deploy: quick } };
  const result = await deploy(scene, { 'compose.yaml': { services }, 'init/a.sql': 'select 1;\n' });
  expect(result).toMatchObject({ code, stderr: expect.stringMatching(said) });
  const files = scene.view.serviceByName('shop_web')?.spec.TaskTemplate.ContainerSpec.Secrets;
  expect(files).toEqual(
    code === 0 ? [expect.objectContaining({ File: expect.objectContaining({ Name: target }) })] : undefined,
  );
});

test('a deploy warns of each uploaded script and config whose #! line ends with CR', async () => {
  const scene = await Scene.make();
  const services = {
    web: { image: 'v1', volumes: ['./start.sh:/start.sh', './bin:/opt/bin:ro'], configs: ['run'], deploy: quick },
  };
  const { code, stderr } = await deploy(scene, {
    'compose.yaml': { services, configs: { run: { file: 'start.sh' } } },
    'start.sh': '#!/bin/sh\r\ntrue\r\n',
    'bin/windows': '#!/usr/bin/env bash\r\n',
    'bin/linux': '#!/bin/sh\nprintf "\r\n"\n',
    'bin/notes.txt': 'no script\r\n',
  });
  expect(code).toBe(0);
  expect(stderr.trim().split('\n').toSorted()).toEqual([
    expect.stringMatching(/^WARNING: .* \.\/bin has .*\(CRLF\) in \.\/bin\/windows\. /),
    expect.stringMatching(/^WARNING: .* \.\/start\.sh has .*\(CRLF\)\. .*Save it with LF/),
    expect.stringMatching(/^WARNING: config shop_run has .*CRLF/),
  ]);
});

test('an empty name gets its true error, and changes nothing', async () => {
  const scene = await Scene.make();
  const verbs = ['service rm', 'node rm', 'secret rm', 'config rm', 'volume rm', 'network rm', 'access rm'];
  const searches = ['stack rm', 'stack ps', 'stack logs', 'stack rollback', 'service logs'];
  for (const verb of [...verbs, ...searches, 'service inspect', 'service restart', 'volume inspect', 'image rm']) {
    const { code, stderr } = await scene.shell.run(`${verb} ''`);
    expect([verb, code, stderr]).toEqual([verb, 1, expect.stringContaining('the name or ID is empty')]);
  }
  await scene.expectData();
});
