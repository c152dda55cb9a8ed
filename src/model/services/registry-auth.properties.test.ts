import * as fc from 'fast-check';
import { expect } from 'vitest';
import { catchRefusal, damageBytes, damageDocument, holds, writeJson } from '../../../test/support/properties.ts';
import { ClusterError } from '../../lib/errors.ts';
import { parseRegistryAuth } from './registry-auth.ts';

const secrets = fc.string({ unit: 'grapheme' }).map((rest) => `hush${rest}`);
const fields = { username: secrets, password: secrets, identityToken: secrets, registryToken: secrets };
const encodings = fc.constantFrom('base64', 'base64url');
const encode = (document: unknown, encoding: BufferEncoding) => Buffer.from(writeJson(document)).toString(encoding);

holds(
  'credentials come back in either base64, with keys in any case',
  fc.tuple(fc.record(fields, { requiredKeys: ['password'] }), encodings, fc.constantFrom('toLowerCase', 'toUpperCase')),
  ([credentials, encoding, respell]) => {
    const document = Object.fromEntries(Object.entries(credentials).map(([key, value]) => [key[respell](), value]));
    expect(parseRegistryAuth(encode(document, encoding))).toEqual(credentials);
  },
);

holds('`auth` is split at its first colon', fc.tuple(secrets, secrets), ([name, rest]) => {
  const [username, password] = [name.replaceAll(':', ''), `${rest}:${rest}`];
  const auth = Buffer.from(`${username}:${password}`).toString('base64');
  expect(parseRegistryAuth(encode({ auth }, 'base64'))).toEqual({ username, password });
});

const documents = fc.record({ ...fields, auth: fc.base64String() });
holds(
  'a damaged header gives only texts under known names, or is refused without a word of it',
  fc.oneof(
    damageDocument(documents).map((document) => encode(document, 'base64url')),
    damageBytes(documents.map((document) => Buffer.from(writeJson(document)))).map((bytes) => bytes.toString('base64')),
    damageBytes(documents.map((document) => Buffer.from(encode(document, 'base64')))).map(String),
  ),
  async (header) => {
    const found = await catchRefusal(['invalid'], () => parseRegistryAuth(header));
    if (found instanceof ClusterError) {
      expect(found.message).toMatch(/^invalid X-Registry-Auth header: [\w ]{1,25}$/);
      return expect(found.cause).toBeUndefined();
    }
    for (const [name, value] of Object.entries(found ?? {})) {
      expect(Object.keys(fields)).toContain(name);
      expect(value).toMatch(/./s);
    }
  },
);
