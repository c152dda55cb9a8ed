import { expect, test } from 'vitest';
import { findStaying, listChangedStores } from './failed-deploy.ts';

const specOf = (Name: string, { routes = '', Image = 'app', Mounts = [], ForceUpdate = 0, Ports = [] } = {}) => ({
  Name,
  EndpointSpec: { Ports },
  Labels: routes === '' ? {} : { 'tscluster.routes': routes },
  Mode: { Replicated: { Replicas: 1 } },
  TaskTemplate: { ContainerSpec: { Image, Mounts }, ForceUpdate },
});
const change = (name: string, before?: object, after?: object) => ({
  name,
  before: before && specOf(name, before),
  after: after && specOf(name, { Image: 'app:2', ...after }),
});
const mount = (more = {}) => ({ Mounts: [{ Type: 'volume', Source: 'data', Target: '/files', ...more }] });
const routes = (text: string) => ({ routes: text });
const site = routes('a.test:80');
const locked = routes('a.test:80,auth=x');
const published = { Ports: [{ PublishedPort: 8080, TargetPort: 80 }] };

test.each([
  ['a dependency with a volume', change('needed', mount(), mount()), true],
  ['a dependency that gets a bind', change('needed', {}, mount({ Type: 'bind', Source: '/srv' })), true],
  ['a database by its image', change('db', { Image: 'postgres:17', ...mount() }, mount()), true],
  ['a removed database by its folder', change('db', mount({ Target: '/var/lib/mysql' })), true],
  ['a dependency that only gets a route', change('needed', mount(), { ...mount(), ...site, Image: 'app' }), false],
  ['a new dependency', change('needed', undefined, mount()), false],
  ['a dependency that only reads', change('needed', {}, mount({ ReadOnly: true })), false],
  ['a dependency with an anonymous volume', change('needed', {}, mount({ Source: '' })), true],
  ['another service with a volume', change('web', mount(), mount()), false],
])('whether %s forbids the whole rollback', (_, one, forbids) => {
  expect(listChangedStores([one], ['needed'])).toEqual(forbids ? [one.name] : []);
});

test.each([
  ['a new password', [change('a', site, routes('a.test:80,auth=x'))], { a: 'access' }],
  ['a password that was dropped', [change('a', routes('a.test:80,auth=x'), site)], {}],
  ['a new route of a service with data', [change('a', mount(), { ...mount(), ...site, Image: 'app' })], {}],
  ['a port from a removed service', [change('a', published), change('b', {}, published)], { b: 'moved-address' }],
  ['a handover to a new service', [change('a', site, {}), change('b', undefined, site)], { a: 'moved-address' }],
  ['another port behind a password', [change('a', routes('a.test:80,auth=x'), routes('a.test:81,auth=x'))], {}],
  [
    "a path that has come under another's password",
    [change('a', routes('a.test/api:80'), {}), change('b', routes('a.test:80,auth=x'), routes('a.test:80,auth=x'))],
    { a: 'access' },
  ],
  ['a handover with its password', [change('a', locked, {}), change('b', {}, locked)], {}],
  [
    'a handover that adds a password',
    [change('a', site, {}), change('b', {}, locked)],
    { a: 'moved-address', b: 'access' },
  ],
  ['a handover', [change('a', site, {}), change('b', {}, site)], {}],
  ['a handover from a removed service', [change('a', site), change('b', {}, site)], { b: 'moved-address' }],
  [
    'a handover from one with data',
    [change('a', site, mount()), change('b', {}, site)],
    { a: 'data', b: 'moved-address' },
  ],
])('what stays after %s', (_, changes, staying) => {
  const targets = changes.flatMap(({ before, after }) => (after && before) ?? []);
  const present = changes.flatMap(({ after }) => after ?? []);
  expect(Object.fromEntries(findStaying(changes, targets, present))).toEqual(staying);
});

test('a later change by hand stays, also of a service outside the file; a restart is none', () => {
  const one = change('a', {}, {});
  const judge = (now: object, changes = [one]) => findStaying(changes, [one.before], [specOf('a', now)]).get('a');
  expect(judge({ Image: 'app:3' })).toBe('changed-since');
  expect(judge({ Image: 'app:2' }, [])).toBe('changed-since');
  expect(judge({ Image: 'app:2', ForceUpdate: 1 })).toBeUndefined();
});
