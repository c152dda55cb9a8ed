import { expect, test } from 'vitest';
import { connectionText } from './http.ts';

test('a connection error is one line that says what is wrong', () => {
  const openssl =
    'write EPROTO 800C:error:0A00010B:SSL routines:ssl3_get_record:wrong version number:../deps/x.c:350:\n';
  expect(connectionText(new Error(openssl))).toBe('http: server gave HTTP response to HTTPS client');
  expect(connectionText(new Error('connect ECONNREFUSED 192.0.2.1:443\nmore'))).toBe(
    'connect ECONNREFUSED 192.0.2.1:443',
  );
  expect(
    connectionText(new Error('80:error:0A000412:SSL routines:ssl3_read_bytes:sslv3 alert bad certificate:x.c')),
  ).toBe('sslv3 alert bad certificate: the server wants a client certificate that it trusts');
  expect(connectionText(Object.assign(new Error(''), { code: 'ECONNRESET' }))).toBe('ECONNRESET');
});
