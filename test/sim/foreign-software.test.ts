/** What a user is told of software that others wrote, and whether the printed remedies work. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, test, vi } from 'vitest';
import { parse } from 'yaml';
import { FakeNode } from '../../src/api/testing/fake-node.ts';
import { stackLabel } from '../../src/model/services/labels.ts';
import { TaskState } from '../../src/model/task-state.ts';
import { explainClosedPort } from '../../src/problems/clean-exits.ts';
import { blocksOf, commandsOf } from '../support/markdown.ts';
import { BackupRun } from './backup-run.ts';
import { specOf } from './run.ts';
import { Scene } from './scene.ts';
import { Shell } from './shell.ts';

afterEach(() => void vi.restoreAllMocks());

const count = (text: string, part: string) => text.split(part).length - 1;
const denied = 'Access denied: set PASSWORD';
const wrongAdvice = /replicated-job|on-failure|change its port|another port|has to listen/;

/** Without its password, the server of the image `supervised` never listens, and ends with 0. */
function supervise({ world }: Scene): void {
  const started = world.files.started.bind(world.files);
  world.files.started = (task, host, ended) => {
    const { Image, Env = [] } = task.spec.ContainerSpec;
    if (Image.includes('supervised') && !Env.includes('PASSWORD=right')) {
      host.programs.starts.get(task.id).listensAt = Number.POSITIVE_INFINITY;
      world.clock.timer(25_000, () => {
        if (!host.executor.running().includes(task.id)) return;
        host.executor.write(task.id, denied);
        host.executor.exit(task.id, 0);
      });
    }
    return started(task, host, ended);
  };
}

test('an open port, a moving tag and a supervisor that gives up are each told once, and their remedies work', async () => {
  const scene = await Scene.make();
  await scene.setUpReceiver();
  supervise(scene);
  const moveTag = (letter: string) =>
    vi
      .spyOn(FakeNode.prototype, 'resolveImage')
      .mockResolvedValue({ digest: `sha256:${letter.repeat(64)}`, platforms: [] });
  const flows = {
    image: 'flows',
    ports: ['0.0.0.0:1880:80'],
    volumes: ['flows:/data'],
    'x-routes': ['flows.test:80,tls=off,auth=staff'],
  };
  const git = { image: 'supervised', ports: ['222:22'], environment: {}, 'x-routes': ['git.test:80,tls=off'] };
  const file = { services: { flows, git }, volumes: { flows: {} }, secrets: { staff: { content: 'ann:pw' } } };
  const deploy = (flags = '') => scene.shell.ok(`stack deploy -d ${flags} -c - app`, JSON.stringify(file));
  const listWarnings = (text: string) => text.match(/^WARNING: .*/gm) ?? [];

  moveTag('a');
  expect(listWarnings(await deploy())).toEqual([
    expect.stringMatching(/app_flows .* past the "auth" .* remove it from "ports"/),
  ]);
  flows.ports = [];
  expect(listWarnings(await deploy())).toEqual([]);

  await scene.waitFor('a message', () => scene.messages.length > 0, 300_000);
  await scene.world.pass(120_000);
  expect(scene.messages).toEqual([expect.stringMatching(/1 new problem\nwarning: app_git.1 keeps ending with 0/)]);
  expect(scene.messages[0]).not.toContain(denied);
  const explained = await scene.follow(scene.found('keeps-ending').remedy[0]);
  expect(count(explained, denied)).toBe(1);
  expect(explained + scene.messages[0]).not.toMatch(wrongAdvice);
  expect(await scene.sh('service ps --no-trunc app_git')).toContain(denied);
  const listRunning = (name: string) =>
    [...scene.view.list('task')].filter((task) => task.serviceName === name && task.status.state === TaskState.running);
  await scene.until('the next task runs', () => listRunning('app_git').length > 0);
  const explainRoute = (name: string) => explainClosedPort(scene.view, 80, listRunning(name), scene.world.clock.now());
  expect(['app_git', 'app_flows'].map(explainRoute)).toEqual([expect.stringContaining('ends with 0'), undefined]);

  git.environment = { PASSWORD: 'right' };
  moveTag('b');
  const refused = await scene.shell.run('stack deploy -d -c - app', JSON.stringify(file));
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining('a new version of flows:latest') });
  expect(listWarnings(await deploy(/deploy with (.*)/.exec(refused.stderr)[1]))).toEqual([]);
  expect(scene.view.serviceByName('app_flows').spec.TaskTemplate.ContainerSpec.Image).toMatch(/:a+$/);
  await scene.waitFor('good news', () => scene.messages.length > 1);
  expect(scene.messages[1]).toMatch(/resolved: service app_git/);

  const { code, stderr } = await scene.shell.run('service update --env-rm PASSWORD app_git');
  expect([code, count(stderr, denied), count(stderr, 'port 80 is closed')]).toEqual([1, 1, 1]);
  expect(stderr).not.toMatch(wrongAdvice);
});

test.each([
  ['--update-progress-deadline 15s bad', 'exit 1'],
  ['--timeout 15s -p 8080:80 once', 'exit 0'],
])(
  'the wait for a new service with %s says once that it keeps ending, and then only its verdict',
  async (flags, output) => {
    const scene = await Scene.make();
    const { code, stderr } = await scene.shell.run(
      `service create --no-resolve-image --restart-delay 1s --name web ${flags}`,
    );
    expect([code, count(stderr, 'Ctrl-C is safe'), count(stderr, 'Last output')]).toEqual([1, 1, 1]);
    expect(stderr).toMatch(new RegExp(`\\| ${output}\n[^]*time left: at most \\d+ seconds.*Ctrl-C is safe.*\nError: `));
  },
);

test('that wait succeeds if the service recovers', async () => {
  const scene = await Scene.make();
  scene.world.clock.timer(10_000, () => scene.exits.delete('bad'));
  const text = await scene.sh('service create --no-resolve-image --restart-delay 1s --name web bad');
  expect(text).toMatch(/time left: at most (9|10) minutes.*converged\n$/s);
});

test("a backup saves a stack's volumes in a row, databases first, and a restore says that they may differ", async () => {
  const run = await new BackupRun(2, 5).setUp();
  for (const [name, node, Image, Target] of [
    ['git_files', 'a1', 'gitea', '/data'],
    ['wiki_files', 'a1', 'wiki', '/data'],
    ['iot_flows', 'a2', 'flows', '/data'],
    ['wiki_db', 'a2', 'registry.example:5000/postgres:17', '/data'],
    ['git_db', 'a3', 'own', '/var/lib/mysql'],
  ]) {
    const spec = specOf(name, [], [`node.hostname==${node}`], { Labels: { [stackLabel]: name.split('_')[0] } });
    spec.TaskTemplate.ContainerSpec = { Image, Mounts: [{ Type: 'volume', Source: name, Target }] };
    await run.put(spec, 2_000);
  }
  const shell = new Shell(run.world);
  const saved = new Set((await shell.ok('backups run')).match(/\b(git|iot|wiki)_\w+/g));
  expect([...saved]).toEqual(['git_db', 'git_files', 'iot_flows', 'wiki_db', 'wiki_files']);
  const mixed = /stack git may not be of one moment.* does not restore git_files:/;
  expect((await run.restore('git_db')).Refusal).toMatch(mixed);
  expect((await run.restore('iot_flows')).Refusal).not.toContain('moment');
  await shell.ok('stack stop git');
  expect(await run.restore('git_db', { force: true })).toMatchObject({
    Failures: [],
    Warnings: [expect.stringMatching(mixed)],
  });
});

test("the guide's way back from an upgrade starts only the old version on the restored files", async () => {
  const [example, upgrade, back] = blocksOf(
    readFileSync(new URL('../../docs/third-party.md', import.meta.url), 'utf8'),
  );
  const run = await Scene.make();
  await run.setUpBackups();
  const { shell } = run;
  const write = (image: string) => {
    // Simulated programs listen only on port 80.
    const { server } = parse(example.text.replace('port: 3000', 'port: 80, tls: "off"')).services;
    const services = {
      server: { ...server, image, volumes: ['data:/data'] },
      db: { image: 'mariadb', volumes: ['db:/var/lib/mysql'] },
    };
    writeFileSync(join(shell.dir, 'compose.yaml'), JSON.stringify({ services, volumes: { data: {}, db: {} } }));
  };
  const follow = async (block) => {
    const since = run.world.clock.monotonic();
    for (const { line } of commandsOf(block)) {
      const [, volume] = /BACKUP (\S+)/.exec(line) ?? [];
      const saved = run.repository.archives().find((archive) => archive.volume === volume);
      if (volume !== undefined) run.world.files.giveUp(volume, { text: saved.text });
      await shell.ok(line.replace(/ +#.*/, '').replace('BACKUP', run.repository.runs[0]?.id));
    }
    const starts = run.world.agents.flatMap(({ programs }) => [...programs.starts.values()]);
    return starts.flatMap(({ task, at }) =>
      at > since && task.serviceName === 'git_server' ? task.spec.ContainerSpec.Image : [],
    );
  };
  write('gitea:1');
  await shell.ok('stack deploy --detach=false git');
  write('gitea:2');
  expect(await follow(upgrade)).toEqual(['gitea:1', 'gitea:2']);
  write('gitea:1');
  expect(await follow(back)).toEqual(['gitea:1']);
});
