import { expect, test } from 'vitest';
import {
  describeFileSystem,
  findServer,
  findVolumeFileSystem,
  getServerPort,
  hidePasswords,
  withAddress,
} from './volume-options.ts';

test.each([
  ['nfs', ':/srv', 'addr=nas,rw', 'nas', 2049, 'addr=192.0.2.9,rw'],
  ['nfs4', 'nas.example:/srv', '', 'nas.example', 2049, 'addr=192.0.2.9'],
  ['nfs', 'decoration:/srv', 'soft,addr=nas,port=2050', 'nas', 2050, 'soft,addr=192.0.2.9,port=2050'],
  ['nfs', '[fd00::1]:/srv', 'rw', 'fd00::1', 2049, 'rw,addr=192.0.2.9'],
  ['cifs', '//nas/share/folder', 'username=me', 'nas', 445, 'username=me,addr=192.0.2.9'],
  ['cifs', '//nas/share', 'ip=192.0.2.1', '192.0.2.1', 445, 'addr=192.0.2.9'],
])('the server of %s %s with "%s" is %s: the kernel gets its address', (type, device, options, server, port, after) => {
  const fileSystem = { type, device, options };
  expect([findServer(fileSystem), getServerPort(fileSystem)]).toEqual([server, port]);
  expect(withAddress(fileSystem, '192.0.2.9')).toEqual({ type, device, options: after });
});

test('file systems of the node itself have no server', () => {
  expect(findServer({ type: 'none', device: '/srv/a:/b', options: 'bind' })).toBeUndefined();
});

test('no message has a password', () => {
  const options = 'username=me,password=s3cret,vers=3.0,pass=other,secret=key,sec=ntlm';
  expect(describeFileSystem({ type: 'cifs', device: '//nas/x', options })).toBe(
    'type=cifs, device=//nas/x, o=username=me,password=********,vers=3.0,pass=********,secret=********,sec=ntlm',
  );
});

test.each([
  ['password=two words,,more,vers=3', 'password=********,vers=3'],
  ['password="a,b",vers=3', 'password=********,vers=3'],
  [':s3,secret_access_key=abc,region=x:bucket', ':s3,secret_access_key=********,region=x:bucket'],
])('the whole secret of %s is masked', (options, shown) => {
  expect(hidePasswords(options)).toBe(shown);
});

test('a port out of range is refused', () => {
  const Options = { type: 'nfs', device: 'nas:/x', o: 'port=99999' };
  expect(() => findVolumeFileSystem({ DriverConfig: { Options } })).toThrow('invalid port');
});
