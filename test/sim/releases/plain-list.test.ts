/** A plain list under `depends_on` orders only a host's shutdown, so a deploy that adds one is no release. */
import { expect, test } from 'vitest';
import { completed, describeServer, Rig } from './rig.ts';

test('a deploy that only adds plain lists starts nothing, and a job gets its list with its next run', async () => {
  const once = { image: `once:1@sha256:${'a'.repeat(64)}` };
  const rig = await Rig.open({
    db: describeServer('pg:1'),
    migrate: { ...once, restart: 'no' },
    job: { ...once, deploy: { mode: 'replicated-job' } },
    api: describeServer('api:1', { depends_on: { migrate: completed } }),
    web: describeServer('web:1'),
  });
  const keys = ['migrate', 'job', 'web'];
  const listLabels = () => keys.map((key) => rig.getService(key).spec.Labels['stack.tscluster.stops-before']);
  for (const key of keys) rig.services[key] = { ...rig.services[key], depends_on: ['db'] };
  expect(await rig.deploy()).toMatchObject({ code: 0, started: [] });
  expect(listLabels()).toEqual(['shop_db', undefined, 'shop_db']);
  expect(await rig.deploy()).toMatchObject({ code: 0, started: [] });
  // The list holds no dependant behind a dependency that fails.
  expect((await rig.deploy({ db: 'bad:1', web: 'web:2' })).started).toEqual(['bad:1', 'once:1', 'web:2']);
  expect(listLabels()).toEqual(['shop_db', 'shop_db', 'shop_db']);
});
