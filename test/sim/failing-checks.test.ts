/** A health check that keeps failing is told, although its task stays. */
import { expect, test } from 'vitest';
import { Scene } from './scene.ts';

test('five minutes of failures in a row are a warning, which costs one write and fails no deploy', async () => {
  const scene = await Scene.make();
  await scene.setUpReceiver();
  const file = JSON.stringify({ services: { web: { image: 'good' } } });
  const deploy = () => scene.shell.ok('stack deploy --wait --resolve-image never -c - app', file);
  await deploy();
  const read = () => [...scene.view.tasksOfService(scene.view.serviceByName('app_web').id)][0];
  const host = scene.host(read().nodeId);
  const probe = async (failure: string | undefined, thenMs = 2_000) => {
    host.executor.probe(read().id, failure);
    await scene.world.pass(thenMs);
  };
  const before = read();
  await probe('once', 20_000);
  await probe(undefined);
  await probe('first', 290_000);
  await probe('not yet', 15_000);
  expect(read()).toEqual(before);

  await probe(`${'x'.repeat(9_000)}\n\u001b[31mno password=hush\n(exit code 1)`);
  const { level, text } = scene.found('health-failing');
  expect(level).toBe('warning');
  expect(text).toMatch(/^app_web\.1 has failed .* said: x{1,500} no password=hush \(exit code 1\)$/);
  const noted = read();
  expect(noted.status.timestamp).toBe(before.status.timestamp);
  await probe('other words');
  await scene.follow({ on: host.name, run: 'systemctl restart tscluster' });
  await scene.world.pass(5_000);
  await probe('to a new agent');
  expect(read()).toEqual(noted);

  expect(await deploy()).toContain('has failed its health check');
  await scene.waitFor('the chat is told', () => scene.messages.join().includes('warning: app_web.1 has failed its'));
  expect(scene.messages.join()).not.toContain('hush');
  await probe(undefined);
  expect(scene.found('health-failing')).toBeUndefined();
});
