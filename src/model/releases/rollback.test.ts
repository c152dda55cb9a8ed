import { expect, test } from 'vitest';
import { keepAccessRules } from './rollback.ts';

const withRoutes = (routes) => ({ Labels: { 'tscluster.routes': routes } });

test.each([
  ['a.test:80', 'a.test:81,auth=pw,strip_auth=true', 'a.test:80,auth=pw,strip_auth=true'],
  ['a.test:80,auth=pw', 'a.test:80', 'a.test:80,auth=pw'],
  ['a.test:80,allow=10.0.0.0/8', 'a.test:80,allow=10.1.0.0/16', 'a.test:80,allow=10.1.0.0/16'],
  ['a.test:80,allow=::1/128', 'a.test/a:80,allow=0.0.0.0/0,allow=::/0', 'a.test:80,allow=::1/128'],
  ['a.test:80,allow=::1/128', 'a.test:80,allow=0.0.0.0/0,allow=::/0', 'a.test:80,allow=::1/128'],
  ['a.test:80', 'a.test:81 a.test/admin:81,auth=pw', 'a.test:80 a.test/admin:80,auth=pw'],
  ['a.test/api:80 a.test/apis:80', 'a.test/api:80,auth=pw', 'a.test/api:80,auth=pw a.test/apis:80'],
  ['a.test/api:80', 'a.test:80,auth=pw', 'a.test/api:80,auth=pw'],
  ['*.a.test:80,tls=off', 'b.a.test:80,auth=pw', '*.a.test:80,tls=off b.a.test:80,tls=off,auth=pw'],
  [
    'host=a.test,redirect=b.test/x',
    'a.test/y:80,allow=192.0.2.0/24',
    'host=a.test,redirect=b.test/x host=a.test,path=/y,redirect=b.test/x/y,allow=192.0.2.0/24',
  ],
  ['host=a.test,redirect=b.test', 'a.test:80,auth=pw', 'host=a.test,redirect=b.test'],
  ['host=a.test,port=80', 'b.test:80,auth=pw', 'host=a.test,port=80'],
])('a rollback to "%s" that skips "%s" serves "%s"', (target, skipped, served) => {
  expect(keepAccessRules(withRoutes(target), [withRoutes(skipped)])).toEqual(withRoutes(served));
});
