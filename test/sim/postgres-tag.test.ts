/** PostgreSQL 18 writes to another folder than 17, so its tag alone leaves the usual mount behind. */
import { expect, test } from 'vitest';
import { db, makeApp, pg, plain } from './left-data-app.ts';

test('the tag 18 is refused while the mount of 17 has files, and the database runs on', async () => {
  const app = await makeApp();
  await app.deploy(db(`d:${pg}`));
  await app.write('rows', pg);
  const withImage = (image: string, more = {}) => db(`d:${pg}`, { image, ...more });
  await app.expectRefused('app_d', {
    18: withImage('postgres:18'),
    'the same volume at the new place': db('d:/var/lib/postgresql', { image: 'postgres:18' }),
    alpine: withImage('postgres:18.3-alpine'),
    pgvector: withImage('pgvector/pgvector:pg18'),
  });
  await app.expectPassing({
    'a minor version': withImage('postgres:17.9'),
    "a user's own image, which may set PGDATA": withImage('example/postgres:18'),
  });
  const refusal = await app.refuse(withImage('postgres:18'));
  expect(refusal).toContain('undo the change of the image');
  expect(app.read(pg)).toBe('rows');
});

test("17's volume gets the right path by the printed commands, in place of the kept one below it", async () => {
  const app = await makeApp();
  await app.deploy(db('d:/var/lib/postgresql'));
  await app.write('rows', pg);
  await app.follow(await app.refuse(db(`d:${pg}`)), () => app.deploy(db(`d:${pg}`)));
  expect(app.read(pg)).toBe('rows');
});

test('a volume with files of its own does not take the place of an empty one within it', async () => {
  const app = await makeApp();
  await app.deploy(plain('d:/d', 'e:/d/uploads'));
  await app.write('text');
  await app.expectRefused('app_d', { 'one level down': plain('d:/d/uploads') });
});

test('a first deploy of 18 with the mount of 17 can be corrected without a consent', async () => {
  const app = await makeApp();
  await app.deploy(db(`d:${pg}`, { image: 'postgres:18' }));
  await app.deploy(db('d:/var/lib/postgresql', { image: 'postgres:18' }));
});

test('the files of 18 are left by another major version, but not by a tag that may be 18', async () => {
  const app = await makeApp();
  const withImage = (image: string, more = {}) => db('d:/var/lib/postgresql', { image, ...more });
  await app.deploy(withImage('postgres:18'));
  await app.write('rows', '/var/lib/postgresql');
  await app.expectRefused('app_d', { 17: db(`d:${pg}`), 19: withImage('postgres:19') });
  await app.expectPassing({
    latest: withImage('postgres'),
    'a minor version': withImage('postgres:18.3-alpine'),
    'PGDATA as it was': withImage('postgres:18', { environment: { PGDATA: '/var/lib/postgresql/18/docker' } }),
  });
});
