/** A dependency in a label needs its stack's prefix, or new code would ship without its migration. */
import { expect, test } from 'vitest';
import { Scene } from '../scene.ts';

const label = (name: string) => `tscluster.depends-on=${name}=service_completed_successfully`;
const inShop = '--label com.docker.stack.namespace=shop';
const refused = { code: 1, stderr: expect.stringContaining('write shop_migrate=service_completed_successfully') };

test('a short name is refused in any order of creation, and a full one or an outside service passes', async () => {
  const scene = await Scene.make();
  const create = (name: string, flags: string) =>
    scene.shell.run(`service create -d --no-resolve-image --name ${name} ${flags} good`);
  expect(await create('shop_web', `${inShop} --label ${label('migrate')}`)).toMatchObject(refused);
  expect(await create('shop_web', `${inShop} --label ${label('shop_migrate')}`)).toMatchObject({ code: 0 });
  await create('shop_migrate', `${inShop} --mode replicated-job`);
  const update = `service update -d --no-resolve-image --label-add ${label('migrate')}`;
  for (const flag of ['', '--dry-run'])
    expect(await scene.shell.run(`${update} ${flag} shop_web`)).toMatchObject(refused);
  expect(await create('alone', `--label ${label('later')}`)).toMatchObject({ code: 0 });
  expect(await create('shop_api', `${inShop} --label ${label('alone')}`)).toMatchObject({ code: 0 });
});

test('a deploy with a short name in its labels changes nothing', async () => {
  const scene = await Scene.make();
  const services = { migrate: { image: 'good' }, web: { image: 'good', deploy: { labels: [label('migrate')] } } };
  const line = 'stack deploy -d --resolve-image never -c - shop';
  expect(await scene.shell.run(line, JSON.stringify({ services }))).toMatchObject(refused);
  expect([...scene.view.servicesOfStack('shop')]).toEqual([]);
});

test('a stored short name stops a new image, but no scaling or restart', async () => {
  const scene = await Scene.make();
  // The name passes while an outside service has it, and is then as 0.9.0 would have stored it.
  await scene.create('migrate', '--mode replicated-job good');
  await scene.create('shop_migrate', `${inShop} --mode replicated-job good`);
  await scene.create('shop_web', `${inShop} --label ${label('migrate')} good`);
  await scene.sh('service rm migrate', 'service scale -d shop_web=2', 'service restart -d shop_web');
  const update = 'service update -d --no-resolve-image --image v2';
  expect(await scene.shell.run(`${update} shop_web`)).toMatchObject(refused);
  await scene.sh(`${update} --label-add ${label('shop_migrate')} shop_web`);
});
