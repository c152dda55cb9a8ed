import { describe, expect, test } from 'vitest';
import { hostAccess, missingGrants, sameHostAccess } from './host.ts';

const devices = (text: string) => hostAccess({ 'tscluster.devices': text });

describe('what a service asks of its hosts', () => {
  test.each([
    ['/dev/dri', { host: '/dev/dri', path: '/dev/dri', access: 'rwm' }],
    ['/dev/sda:r', { host: '/dev/sda', path: '/dev/sda', access: 'r' }],
    ['/dev/ttyUSB0:/dev/tty9', { host: '/dev/ttyUSB0', path: '/dev/tty9', access: 'rwm' }],
    ['/dev/sda:/dev/xvda:rw', { host: '/dev/sda', path: '/dev/xvda', access: 'rw' }],
  ])('the device %s is Docker’s', (text, use) => {
    expect(devices(text).devices).toEqual([use]);
  });

  test.each([
    [{ 'tscluster.devices': '/dev/sda:rr' }, 'invalid device specification: "/dev/sda:rr"'],
    [{ 'tscluster.devices': '/dev/../etc/shadow' }, 'invalid device specification'],
    [{ 'tscluster.devices': 'gpu' }, 'VENDOR/CLASS=NAME'],
    [{ 'tscluster.device-cgroup-rules': 'c 188 rwm' }, 'invalid device cgroup format "c 188 rwm"'],
    [{ 'tscluster.privileged': 'yes' }, 'label tscluster.privileged: use true or false, not "yes"'],
    [{ 'tscluster.pid': 'container:x' }, 'label tscluster.pid: use host or private'],
    [{ 'tscluster.security-opt': 'seccomp=/profile.json' }, 'invalid security option'],
  ])('%j is refused', (labels, message) => {
    expect(() => hostAccess(labels)).toThrow(message);
  });

  test.each<[string, Record<string, string>, string[], string[]]>([
    ['nothing is asked', {}, [], []],
    ['all devices', { 'tscluster.devices': '/dev/fuse,/dev/dri:r' }, ['device'], []],
    [
      'a folder of devices',
      { 'tscluster.devices': '/dev/dri/card0,/dev/drip' },
      ['device=/dev/dri'],
      ['device=/dev/drip'],
    ],
    ['GPUs', { 'tscluster.devices': 'nvidia.com/gpu=0,acme.com/tpu=1' }, ['gpu'], ['device']],
    ['GPUs alone', { 'tscluster.devices': 'nvidia.com/gpu=0' }, ['gpu'], []],
    ['devices to come', { 'tscluster.device-cgroup-rules': 'c 188:* rwm' }, ['device=/dev/dri'], ['device']],
    ['the rest', { 'tscluster.privileged': 'true', 'tscluster.ipc': 'host' }, ['ipc'], ['privileged']],
  ])('an owner allows %s', (_, labels, allowed, missing) => {
    expect(missingGrants(hostAccess(labels), allowed)).toEqual(missing);
  });

  test('changes replace tasks; other labels do not', () => {
    expect(sameHostAccess({ a: '1' }, { 'tscluster.pid': '' })).toBe(true);
    expect(sameHostAccess({}, { 'tscluster.pid': 'host' })).toBe(false);
  });
});

test('an allowed folder of devices may end with a slash', () => {
  const access = hostAccess({ 'tscluster.devices': '/dev/dri,/dev/dri/card0,/dev/drift' });
  expect(missingGrants(access, ['device=/dev/dri/'])).toEqual(['device=/dev/drift']);
});
