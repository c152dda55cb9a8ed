import { expect, test } from 'vitest';
import { parseRoute } from '../../../model/routes/route.ts';
import { withSettings } from '../../cluster/setting-flags.ts';
import { withRoutes } from './route-flags.ts';

const labels = { team: 'a', 'tscluster.routes': 'a.test:80 a.test/api:81' };

test('--route-add replaces the route of its address', () => {
  expect(withRoutes(labels, { routeAdd: [parseRoute('a.test:82')] })['tscluster.routes']).toBe(
    'a.test/api:81 a.test:82',
  );
});

test('--route-rm takes an address or a route, and refuses one that is not there', () => {
  expect(withRoutes(labels, { routeRm: ['A.test/api/', 'a.test:80'] })).toEqual({ team: 'a' });
  expect(() => withRoutes(labels, { routeRm: ['b.test'] })).toThrow('no route "b.test": it has a.test, a.test/api');
});

test('a setting of the cluster stays until it is emptied', () => {
  const set = withSettings({}, { routeNodes: ['node.labels.a==1', 'node.role==worker'], acmeEmail: 'a@a.test' });
  expect(withSettings(set, { acmeEmail: '' })).toEqual({
    'tscluster.route-nodes': 'node.labels.a==1,node.role==worker',
  });
});
