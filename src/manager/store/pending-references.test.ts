/** Seed 7000963: a service was created on a network whose removal waited for the disks. */
import { describe, expect, test } from 'vitest';
import { createStore } from './store.ts';

const uses = {
  network: { ContainerSpec: { Image: 'nginx' }, Networks: [{ Target: 'x' }] },
  secret: { ContainerSpec: { Image: 'nginx', Secrets: [{ SecretID: 'x', SecretName: 'x' }] } },
  config: { ContainerSpec: { Image: 'nginx', Configs: [{ ConfigID: 'x', ConfigName: 'x' }] } },
};

/** A store with the object `x`, whose entries wait until `finish` commits them. */
async function makeScene(table) {
  const waiting = [];
  const store = createStore({ now: () => 1 });
  store.setProposer({
    propose: (changes, now) =>
      new Promise((resolve, reject) => waiting.push({ entry: store.encode(changes, now), resolve, reject })),
  });
  let version = 0;
  const finish = async (...calls) => {
    const results = Promise.allSettled(calls);
    while (waiting.length > 0) {
      const { entry, resolve } = waiting.shift();
      version += 1;
      resolve({ version, applied: store.apply(version, entry) });
      await new Promise(setImmediate);
    }
    return (await results).map(({ reason }) => reason?.message ?? 'done');
  };
  const transact = (build) => store.transact(build);
  /** Writes as the leader's loops do. */
  const batch = (build) => store.batch([0], build);
  const create = (id = 'web', write = transact) =>
    write((tx) => {
      if (tx.get(table, 'x') === undefined) throw new Error('not found');
      tx.create('service', { id, spec: { Name: id, Labels: {}, TaskTemplate: uses[table], Mode: {} }, specVersion: 1 });
    });
  const remove = (write = transact) =>
    write((tx) => {
      if (tx.count('service') > 0) throw new Error('in use');
      tx.remove(table, 'x');
    });
  await finish(store.transact((tx) => tx.create(table, { id: 'x', spec: { Name: 'x', Labels: {} } })));
  const count = () => [store.view.count(table), store.view.count('service')];
  return { waiting, finish, create, remove, batch, count };
}

describe.each(Object.keys(uses))('a %s', (table) => {
  test('whose removal waits for its commit is not found by a new service', async () => {
    const { finish, create, remove, count } = await makeScene(table);
    expect(await finish(remove(), create())).toEqual(['done', 'not found']);
    expect(count()).toEqual([0, 0]);
  });

  test('is in use by a service that waits for its commit', async () => {
    const { finish, create, remove, count } = await makeScene(table);
    expect(await finish(create(), remove())).toEqual(['done', 'in use']);
    expect(count()).toEqual([1, 1]);
  });

  test('that a loop removes is not found by a new service', async () => {
    const { finish, create, remove, batch, count } = await makeScene(table);
    expect(await finish(remove(batch), create())).toEqual(['done', 'not found']);
    expect(count()).toEqual([0, 0]);
  });

  test('is in use by a service that a loop writes', async () => {
    const { finish, create, remove, batch, count } = await makeScene(table);
    expect(await finish(create('web', batch), remove())).toEqual(['done', 'in use']);
    expect(count()).toEqual([1, 1]);
  });

  test.each([
    ['commits later', 'not found', [0, 0]],
    ['is lost', 'done', [1, 1]],
  ])('whose removal times out and %s leaves a new service: %s', async (fate, result, counts) => {
    const { waiting, finish, create, remove, count } = await makeScene(table);
    const removal = remove();
    waiting[0].reject(new Error('timed out'));
    await expect(removal).rejects.toThrow('timed out');
    if (fate === 'is lost') waiting.shift();
    expect(await finish(create())).toEqual([result]);
    expect(count()).toEqual(counts);
  });

  test('gets two new services that do not wait for each other', async () => {
    const { waiting, finish, create } = await makeScene(table);
    const calls = [create('web'), create('api')];
    expect(waiting).toHaveLength(2);
    expect(await finish(...calls)).toEqual(['done', 'done']);
    expect(waiting).toEqual([]);
  });
});
