/** A published port that leads past its program is named on request, and holds nothing back. */
import { expect, test, vi } from 'vitest';
import { Scene } from './scene.ts';
import { Shell } from './shell.ts';

const wrongPort =
  'accepts no connection on its published port 8085, because port 3000 is closed: the program listens on 0.0.0.0:80, but has to listen on 0.0.0.0:3000';

async function makeScene(): Promise<Scene> {
  const scene = await Scene.make();
  for (const { programs } of scene.world.agents) programs.showsListeners = true;
  return scene;
}

/** Returns what `service explain` and `doctor` say of the ports of `web`. */
async function listAdvice(scene: Scene): Promise<readonly string[]> {
  const { Findings } = JSON.parse(await scene.sh('service explain --format json web'));
  // Simulated managers have no agent, which doctor reports with exit code 1.
  const { problems } = JSON.parse((await scene.shell.run('doctor --format json')).stdout);
  const advice = problems.filter(({ code }) => code === 'port-closed');
  expect(advice.filter(({ level }) => level !== 'advice')).toEqual([]);
  const texts = advice.map(({ text }) => text);
  expect(Findings.filter((text) => text.includes('published'))).toEqual(texts);
  return texts;
}

test.each([
  ['another port', '-p 8085:3000 good', wrongPort],
  ['another port in host mode', '-p mode=host,published=8085,target=3000 good', wrongPort],
  ['another port, in a global service', '--mode global -p 8085:3000 good', wrongPort],
  ['another port, and UDP is published too', '-p 8085:3000 -p 8053:80/udp good', wrongPort],
  ['another port than that of a working route', '-p 8085:3000 --route a.test:80,tls=off good', wrongPort],
  ['none of a range', '-p 8085-8086:3000-3001 good', 'its published ports 8085 and 8086, because port 3000'],
  ['loopback', '-p 8084:79 -p 8085:80 loopback', 'listens on 127.0.0.1:80, but has to listen on 0.0.0.0:80'],
])('a program that listens on %s is named', async (_, flags, text) => {
  const scene = await makeScene();
  await scene.create('web', flags);
  await scene.world.pass(5_000);
  expect(await listAdvice(scene)).toEqual([expect.stringContaining(text)]);
});

test.each([
  ['listens on the published port', '-p 8085:80 good'],
  ['listens on one of two published ports', '-p 8085:3000 -p 8086:80 good'],
  ['publishes only UDP', '-p 8085:3000/udp good'],
  ['does not listen yet', '-p 8085:80 slow'],
  ['is a job', '--mode replicated-job -p 8085:3000 good'],
  ['misses the port of its route, which has its own problem', '-p 8085:3000 --route a.test:3000,tls=off good'],
])('a program that %s gets no advice', async (_, flags) => {
  const scene = await makeScene();
  await scene.create('web', flags);
  await scene.runs('web');
  await scene.world.pass(2_000);
  expect(await listAdvice(scene)).toEqual([]);
});

test('a waiting command ends with a warning and exit code 0, and a quiet one says nothing', async () => {
  const scene = await makeScene();
  const create = (flags: string) => scene.shell.run(`service create --no-resolve-image ${flags} good`);
  const wrong = await create('--name web -p 8085:3000');
  expect(wrong.code).toBe(0);
  expect(wrong.stderr.trimEnd().split('\n').at(-1)).toContain(`WARNING: service web ${wrongPort}`);
  expect(await scene.sh('service scale web=2')).toContain(wrongPort);
  expect(await create('--name quiet -q -p 8086:3000')).toMatchObject({ code: 0, stderr: '' });
  expect(await create('--name right -p 8087:80')).toMatchObject({
    code: 0,
    stderr: expect.not.stringContaining('WARNING'),
  });
});

test('a deploy names the wrong port of a working service before the failure of another', async () => {
  const scene = await makeScene();
  const services = {
    web: { image: 'good', ports: ['8085:3000'] },
    job: { image: 'bad', 'x-progress-deadline': '10s' },
  };
  const file = JSON.stringify({ services });
  const { code, stderr } = await scene.shell.run('stack deploy --resolve-image never --wait -c - shop', file);
  expect(code).toBe(1);
  expect(stderr).toMatch(/WARNING: service shop_web accepts no connection.*shop_job: Error/s);
});

test('a node that has just died costs only the advice on its own tasks', async () => {
  const scene = await makeScene();
  await scene.create('web', '--constraint node.hostname==a2 -p 8085:3000 good');
  await scene.create('lost', '--constraint node.hostname==a3 -p 8086:3000 good');
  await scene.world.pass(5_000);
  scene.host('a3').powerOff();
  expect(await scene.sh('service explain lost')).not.toContain('published');
  expect(await listAdvice(scene)).toEqual([expect.stringContaining(wrongPort)]);
});

test('the advice ends once the published port leads to the program', async () => {
  const scene = await makeScene();
  await scene.create('web', '-p 8085:3000 good');
  await scene.world.pass(5_000);
  expect(await listAdvice(scene)).toHaveLength(1);
  await scene.sh('service update --publish-rm 3000 --publish-add 8085:80 web');
  expect(await listAdvice(scene)).toEqual([]);
});

test('a node that cannot tell, by its runtime or its firewall, causes no advice', async () => {
  const scene = await makeScene();
  await scene.create('web', '--constraint node.hostname==a2 -p 8085:3000 good');
  await scene.runs('web');
  await scene.world.pass(2_000);
  const { programs } = scene.host('a2');
  programs.isFiltered = true;
  expect(await listAdvice(scene)).toEqual([]);
  Object.assign(programs, { isFiltered: false, showsListeners: false });
  expect(await listAdvice(scene)).toEqual([]);
});

test('nodes examine nothing at rest, and never connect to a program that listens where it should', async () => {
  const scene = await makeScene();
  const spyOnAll = (method) => scene.world.agents.map(({ programs }) => vi.spyOn(programs, method));
  const [reads, connections] = [spyOnAll('listListeners'), spyOnAll('check')];
  const countCalls = (spies) => spies.flatMap(({ mock }) => mock.calls).length;
  await scene.create('wrong', '-p 8084:3000 good');
  await scene.create('web', '--replicas 9 -p 8085:80 good');
  await scene.world.pass(120_000);
  expect([countCalls(reads), countCalls(connections)]).toEqual([0, 0]);
  await scene.sh('service explain web');
  expect([countCalls(reads), countCalls(connections)]).toEqual([2, 0]);
});

test('a limited access learns of its own ports, and of no others', async () => {
  const scene = await makeScene();
  await scene.sh('access create ci --stack shop --allow port=8085');
  await scene.create('shop_web', '--label com.docker.stack.namespace=shop -p 8085:3000 good');
  await scene.create('bank_web', '-p 8086:3000 good');
  await scene.world.pass(5_000);
  const ci = new Shell(scene.world, [...scene.view.list('access')][0].id);
  expect(await ci.ok('service explain shop_web')).toContain(wrongPort);
  expect((await ci.run('service explain bank_web')).code).toBe(1);
});
