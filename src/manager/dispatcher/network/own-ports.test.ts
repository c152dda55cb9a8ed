import { expect, test } from 'vitest';
import { revisionId } from '../../../model/releases/revisions.ts';
import { taskRecord } from './records.ts';

/** A spec from `IMAGE ROUTE…`. Port 8080 has the target of the first route. */
function specOf(line: string) {
  const [Image, ...routes] = line.split(' ');
  return {
    Labels: { 'tscluster.routes': routes.join(' ') },
    TaskTemplate: { ContainerSpec: { Image } },
    EndpointSpec: { Ports: [{ PublishedPort: 8080, TargetPort: Number(/:(\d+)/.exec(routes[0])?.[1]) }] },
  };
}

/** The own ports of a task that was created with the spec `created`. `history`: oldest first. */
function ownPortsOf(created: string, history: readonly string[]) {
  const specs = history.map(specOf);
  const spec = specs.pop();
  const revisions = new Map(specs.map((one, number) => [revisionId('web', number), { number, spec: one }]));
  const objects = { service: { id: 'web', spec, endpoint: { ports: spec.EndpointSpec.Ports } }, node: {} };
  const view = {
    get: (table: string, id: string) => objects[table] ?? revisions.get(id),
    idsByPrefix: () => [...revisions.keys()],
  };
  const { Labels: serviceLabels, TaskTemplate, EndpointSpec: endpoint } = specOf(created);
  const task = { id: 't', serviceId: 'web', slot: 1, spec: TaskTemplate, serviceLabels, endpoint, status: {} };
  return taskRecord(task, view, true).ownPorts;
}

const on8000 = {
  routes: { 'a.test': { port: 8000, protocol: 'http' } },
  routedPorts: [8000],
  ports: [{ protocol: 'tcp', published: 8080, target: 8000, source: 'preserve' }],
};

test.each([
  ['a release changes them', 'v1 a.test:8000', ['v1 a.test:8000', 'v2 a.test:3000']],
  ['a release changes the protocol too', 'v1 a.test:8000', ['v1 a.test:8000', 'v2 a.test:3000,protocol=h2c']],
  ['they follow a release', 'v1 a.test:8000', ['v1 a.test:8000', 'v2 a.test:8000', 'v2 a.test:3000']],
  ['they were corrected before', 'v1 a.test:81', ['v1 a.test:81', 'v1 a.test:8000', 'v2 a.test:3000']],
  ['its release is rolled back', 'v2 a.test:8000', ['v1 a.test:3000', 'v2 a.test:8000', 'v1 a.test:3000']],
  ['its revision is forgotten', 'v1 a.test:8000', ['v12 a.test:3000']],
])('a task keeps its ports if %s', (_, created, history) => {
  expect(ownPortsOf(created, history)).toEqual(on8000);
});

test.each([
  ['it has the present release', 'v2 a.test:3000', ['v1 a.test:8000', 'v2 a.test:3000']],
  ['they are corrected without a release', 'v1 a.test:81', ['v1 a.test:81', 'v1 a.test:8000']],
  ['a release follows that correction', 'v1 a.test:81', ['v1 a.test:81', 'v1 a.test:8000', 'v2 a.test:8000']],
])("a task has its service's ports if %s", (_, created, history) => {
  expect(ownPortsOf(created, history)).toBeUndefined();
});

test('two routes that a release joins on one port stay apart, and a new route has its only port', () => {
  const history = ['v1 a.test:8000 a.test/api:9000', 'v2 a.test:3000 a.test/api:3000 b.test:4000'];
  expect(ownPortsOf(history[0], history)).toMatchObject({
    routes: { 'a.test': { port: 8000 }, 'a.test/api': { port: 9000 } },
    routedPorts: [8000, 9000, 4000],
  });
});
