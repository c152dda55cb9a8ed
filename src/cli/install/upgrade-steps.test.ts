import { expect, test } from 'vitest';
import { listSteps } from './upgrade-steps.ts';

const specs = [{ Name: 'db10' }, { Name: 'web' }, { Name: 'db2' }];
const upgrade = { from: '0.10.0+aaaa', to: '0.12.0', client: '0.12.0+bbbb', isPaused: false, specs };

test('a step is printed with its services, unless it has none or the cluster has had its release', () => {
  const steps = [
    { release: '0.12.0', text: 'Databases.', concernsService: ({ Name }) => Name.startsWith('db') },
    { release: '0.12.0', text: 'Queues.', concernsService: ({ Name }) => Name === 'queue' },
    { release: '0.11.0', text: 'Files.' },
  ];
  const databases = 'Databases.\n  Services: db2, db10';
  expect(listSteps(upgrade, steps)).toEqual([databases, expect.stringMatching(/^Files.\n.*depends on your files/)]);
  expect(listSteps({ ...upgrade, from: '0.11.3' }, steps)).toEqual([databases]);
  expect(listSteps({ ...upgrade, from: '0.12.0+aaaa' }, steps)).toEqual([]);
});

test('a pause is announced even if no service stops', () => {
  expect(listSteps({ ...upgrade, from: '0.9.0', isPaused: true, specs: [] })[0]).toMatch(
    /failover pause.*\n {2}Services: none$/,
  );
});

test.each([
  [{ from: '0.9.0+aaaa' }, 'in the section 0.10.0.'],
  [{ from: '0.8.0' }, 'in the sections 0.9.0 to 0.10.0.'],
  [{ from: '0.1.0' }, 'in the sections 0.1.0 to 0.10.0.'],
  [{ client: '0.11.0' }, 'of 0.12.0, because this client knows only the steps up to 0.11.0.'],
])('the sections that the table lacks are named for %j', (changed, text) => {
  expect(listSteps({ ...upgrade, ...changed }, [])).toEqual([
    `Read "What you must do" in the changelog${text.startsWith('in') ? ',' : ''} ${text}`,
  ]);
});
