/** What the commands about one stack read: nothing of other stacks, in few round trips. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { DaemonTransport } from '../../src/client/transport.ts';
import { Scene } from './scene.ts';
import { Shell } from './shell.ts';

interface Conditions {
  /** The services of the stack, and those of another one. Each has its own files and volume. */
  readonly own: number;
  readonly foreign: number;
  readonly isLimited?: boolean;
}

interface Cost {
  /** The sum of the largest answer of each route, which does not depend on the number of looks. */
  readonly bytes: number;
  /** The most reading requests between two writes or pauses. A look is such a run. */
  readonly requests: number;
  /** The routes whose answers name an object of the other stack. */
  readonly leaks: readonly string[];
}

/** By command. */
type Costs = ReadonlyMap<string, Cost>;

/** Each command, with the release that the stack's file has by then. */
const commands: readonly (readonly [line: string, release: number])[] = [
  ['stack diff app', 1],
  ['stack deploy app', 1],
  ['stack deploy --wait app', 1],
  ['stack diff --format json app', 2],
  ['stack deploy --dry-run app', 2],
  ['stack deploy --prune app', 2],
  ...[
    'stack ps app',
    'stack services app',
    'stack history app',
    'stack rollback app',
    'secret update app_key -',
    'config update app_settings -',
    'service restart app_s0 app_s1',
    'node ps a1',
    'stack restart app',
    'stack stop app',
    'stack start app',
    'node update --availability drain --detach=false a1',
    'stack rm --volumes app',
  ].map((line) => [line, 2] as const),
];

function makeFile(count: number, release: number, isOwn: boolean): object {
  const names = Array.from({ length: count }, (_, at) => `s${at}`);
  const each = (value: (name: string) => object) => Object.fromEntries(names.map((name) => [name, value(name)]));
  const quick = { monitor: '100ms' };
  const placement = { constraints: [`node.hostname ${isOwn ? '!=' : '=='} a2`] };
  const file = { file: 'content' };
  return {
    services: each((name) => ({
      image: 'registry.test/app:1',
      environment: { RELEASE: release },
      secrets: ['key', name],
      configs: ['settings', name],
      networks: [name, 'common'],
      volumes: [`${name}:/data`],
      ...(name === 's0' && { 'x-routes': [{ host: `${isOwn ? 'app' : 'foreign'}.test`, port: 80, tls: 'off' }] }),
      deploy: { update_config: quick, rollback_config: quick, ...(!isOwn && { placement }) },
    })),
    secrets: { key: file, ...each(() => file) },
    configs: { settings: file, ...each(() => file) },
    networks: { common: { external: true }, ...each(() => ({})) },
    volumes: each(() => ({})),
  };
}

async function measure({ own, foreign, isLimited }: Conditions): Promise<Costs> {
  const scene = await Scene.make();
  const write = ({ dir }: Shell, file: object) => {
    writeFileSync(join(dir, 'content'), 'x'.repeat(200));
    writeFileSync(join(dir, 'compose.yaml'), JSON.stringify(file));
  };
  await scene.sh('service rm db', 'network create -d overlay common');
  write(scene.shell, JSON.parse(JSON.stringify(makeFile(foreign, 1, false)).replaceAll(/"s(\d+)/g, '"f$1')));
  await scene.sh('stack deploy foreign');
  // The stack then runs on a1 in each run, and the other one on a2.
  for (const { name } of scene.world.agents.slice(1)) await scene.sh(`node update --availability pause ${name}`);
  await scene.sh('access create ci --stack app --allow network=common --allow domain=app.test');
  const shell = isLimited ? new Shell(scene.world, [...scene.view.list('access')][0].id) : scene.shell;
  const costs = new Map<string, Cost>();
  const { files } = scene.world;
  for (const [line, release] of commands) {
    if (isLimited && line.includes('drain')) continue;
    if (line.includes('drain')) await scene.sh('node update --availability active a3');
    write(shell, makeFile(own, release, true));
    if (line.includes('--volumes')) for (const volume of files.volumes) files.giveUp(volume, {});
    costs.set(line, await runCounted(shell, line));
  }
  return costs;
}

async function runCounted(shell: Shell, line: string): Promise<Cost> {
  const { json } = DaemonTransport.prototype;
  const [largest, leaks] = [new Map<string, number>(), new Set<string>()];
  let [run, requests] = [0, 0];
  shell.onPause = () => (run = 0);
  const spy = vi.spyOn(DaemonTransport.prototype, 'json').mockImplementation(async function (method, path, call) {
    run = method === 'GET' || path.includes('/plan/') ? run + 1 : 0;
    requests = Math.max(requests, run);
    const answer = await json.call(this, method, path, call);
    // A wait inspects a service instead of listing it, if that one happens to end after the others.
    const route = path.replaceAll(/\/[a-z0-9]{25}\b/g, '/ID').replace(/^\/services\/app_s\d+$/, '/services');
    const text = JSON.stringify(answer) ?? '';
    // The number of the stack's own tasks depends on the moment, so only `leaks` judges them.
    if (route !== '/tasks') largest.set(route, Math.max(largest.get(route) ?? 0, text.length));
    if (/foreign[_."]/.test(text)) leaks.add(route);
    return answer;
  });
  const { code, stdout, stderr } = await shell.run(line, 'new content').finally(() => spy.mockRestore());
  expect(code, `${line}: ${stdout}${stderr}`).toBe(line.includes(' diff ') ? 1 : 0);
  const bytes = [...largest.values()].reduce((sum, size) => sum + size, 0);
  return { bytes, requests, leaks: [...leaks] };
}

function listGrown(few: Costs, many: Costs, key: 'bytes' | 'requests', allow: (cost: number) => number) {
  return [...many].flatMap(([line, cost]) =>
    cost[key] > allow(few.get(line)[key]) ? `${line}: ${few.get(line)[key]} → ${cost[key]}` : [],
  );
}

let measured: Promise<Costs> | undefined;
const measureFew = () => (measured ??= measure({ own: 2, foreign: 1 }));

test('a command about one stack reads nothing of the others', async () => {
  const [few, many] = [await measureFew(), await measure({ own: 2, foreign: 6 })];
  expect([...many].flatMap(([line, { leaks }]) => leaks.map((route) => `${line}: ${route}`))).toEqual([]);
  expect(listGrown(few, many, 'bytes', (bytes) => bytes * 1.1)).toEqual([]);
});

test.each([false, true])('a look takes no more requests for more services (limited: %s)', async (isLimited) => {
  const [few, many] = [await measureFew(), await measure({ own: 6, foreign: 1, isLimited })];
  // A limited access first has its grants checked.
  expect(listGrown(few, many, 'requests', (count) => count + (isLimited ? 2 : 0))).toEqual([]);
});
