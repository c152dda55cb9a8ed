import { expect, test } from 'vitest';
import { mustRunAlone } from '../releases/interruption.ts';
import type { Mount, ServiceSpec } from '../spec.ts';
import { expectsData, hasData } from './data.ts';

const volume = (Source: string, Target = '/d'): Mount => ({ Type: 'volume', Source, Target });
const bind = (Source: string, Target = '/d'): Mount => ({ Type: 'bind', Source, Target });
const specOf = (mount: Mount, Replicas = 1): ServiceSpec => ({
  Name: 'web',
  Labels: {},
  Mode: { Replicated: { Replicas } },
  TaskTemplate: { ContainerSpec: { Image: 'web:1', Mounts: [mount] } },
});

const data = { has: true, expects: true, runsAlone: true };
const none = { has: false, expects: false, runsAlone: false };

test.each<[string, ServiceSpec, typeof data]>([
  ['a named volume', specOf(volume('d')), data],
  ['a named volume for a cache', specOf(volume('d', '/app/cache')), data],
  ['a bind', specOf(bind('/srv/d')), data],
  ["a database's folder in /tmp", specOf(bind('/tmp/pg', '/var/lib/postgresql/data')), data],
  ['an anonymous mount', specOf(volume('')), { ...data, has: false }],
  ['an anonymous mount of replicas', specOf(volume(''), 2), none],
  ['an anonymous mount for modules', specOf(volume('', '/app/node_modules')), none],
  ['a read-only anonymous mount', specOf({ ...volume(''), ReadOnly: true }), none],
  ['a read-only volume', specOf({ ...volume('d'), ReadOnly: true }), none],
  ['a volume for each task', specOf(volume('d-{{.Task.ID}}')), none],
  ['the time zone', specOf(bind('/etc/localtime', '/etc/localtime')), none],
  ['a bind for logs', specOf(bind('/var/log/web')), none],
  ['a socket', specOf(bind('/var/run/docker.sock')), none],
  ['a device', specOf(bind('/dev/ttyUSB0')), { ...none, runsAlone: true }],
  ['a folder of locks', specOf(bind('/run/web')), { ...none, runsAlone: true }],
])('what %s counts as', (_, spec, expected) => {
  expect({ has: hasData({ spec }), expects: expectsData(spec), runsAlone: mustRunAlone(spec) }).toEqual(expected);
});
