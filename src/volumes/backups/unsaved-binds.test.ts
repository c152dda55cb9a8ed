import { expect, test } from 'vitest';
import { checkServiceLabels } from '../../model/services/labels.ts';
import { findUnsavedBind } from './unsaved-binds.ts';

const data = '/var/lib/postgresql/data';
const bind = (Target: string, more = {}) => ({ Type: 'bind', Source: '/tmp/files', Target, ...more });
const volume = (Target: string) => ({ Type: 'volume', Source: 'data', Target });
const bound = (Target: string, Labels = {}) => ({
  ...volume(Target),
  VolumeOptions: { Labels, DriverConfig: { Options: { type: 'none', o: 'bind', device: '/srv/pg' } } },
});
const view = { get: () => undefined, servicesUsingVolume: () => [] };
const declined = (targets: string) => ({ 'tscluster.no-backup': targets });

test.each([
  ['at its folder', { Mounts: [bind(data)] }, {}, data],
  ['above its folder', { Image: 'postgres:18', Mounts: [bind('/var/lib/postgresql')] }, {}, '/var/lib/postgresql'],
  ['above PGDATA', { Env: ['PGDATA=/mnt/rows'], Mounts: [bind('/mnt')] }, {}, '/mnt'],
  ['under a script', { Command: ['/start'], Mounts: [bind(data)] }, {}, data],
  ['of a Redis', { Image: 'redis', Mounts: [bind('/data')] }, {}, '/data'],
  ['beside one that needs no backup', { Mounts: [bind(data), bind('/dumps')] }, declined('/dumps'), data],
  ['that needs no backup', { Mounts: [bind(data)] }, declined(`/dumps, ${data}/`), undefined],
  ['with a comma that needs none', { Env: ['PGDATA=/a,b'], Mounts: [bind('/a,b')] }, declined('/a,b'), undefined],
  ['by a volume', { Mounts: [bound(data)] }, {}, data],
  ['by a volume that needs no backup', { Mounts: [bound(data, { 'tscluster.backup': 'false' })] }, {}, undefined],
  ['that is read-only', { Mounts: [bind(data, { ReadOnly: true })] }, {}, undefined],
  ['above a volume', { Mounts: [bind('/var/lib/postgresql'), volume(data)] }, {}, undefined],
  ['for dumps', { Mounts: [bind('/var/lib/postgresql/dumps'), volume(data)] }, {}, undefined],
  ['of a Redis that saves nothing', { Image: 'redis', Args: ['--save', ''], Mounts: [bind('/data')] }, {}, undefined],
  ["of MySQL's socket", { Image: 'shop', Mounts: [bind('/var/lib/mysql/mysql.sock')] }, {}, undefined],
  ['of a site', { Image: 'shop', Mounts: [bind('/uploads')] }, {}, undefined],
  ['of what is no database', { Mounts: [bind(data)] }, { 'tscluster.database': 'false' }, undefined],
])('whether a bind %s fails the backups', (_, container, Labels, target) => {
  const TaskTemplate = { ContainerSpec: { Image: 'postgres:17', ...container } };
  const service = { id: 's', spec: { Name: 'db', Labels, TaskTemplate, Mode: { Replicated: {} } } };
  expect(findUnsavedBind(view, service)?.target).toBe(target);
});

test('the label takes only paths', () => {
  expect(() => checkServiceLabels(declined('true'))).toThrow('use the targets of bind mounts');
});
