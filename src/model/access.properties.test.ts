import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { holds, textOf } from '../../test/support/properties.ts';
import { isGrantable, isGranted, splitGrant } from './access.ts';

const kinds = fc.constantFrom(
  ...'domain port network secret route-secret config volume bind hostname image constructor __proto__'.split(' '),
);
const values = fc.oneof(
  textOf('a', '80', '/', '.', '-', '*', '=', ':ro', '/udp', 'host', '{{.Task.Slot}}', '{{.Task.ID}}', '\n', '\u2028'),
  textOf('a', '80', '.a', '*'),
  textOf('/a', '=', ' ', '\n', ':ro'),
);

holds('a grant is split at its first equals sign', fc.tuple(kinds, values), ([kind, value]) => {
  expect(splitGrant(`${kind}=${value}`)).toEqual({ kind, value });
});

test('a path with a line break keeps its kind, and cannot be granted', () => {
  expect(splitGrant('bind=/a\nb')).toEqual({ kind: 'bind', value: '/a\nb' });
  expect(['bind=/a\nb', 'bind=/a\u2028b'].filter(isGrantable)).toEqual([]);
});

holds(
  'what can be granted is one line, and only a domain has a wildcard',
  fc.tuple(kinds, values),
  ([kind, value]) => {
    if (!isGrantable(`${kind}=${value}`)) return;
    expect(value).toMatch(kind === 'domain' ? /^.+$/ : /^[^*\n\u2028]+$/);
    expect(value).not.toContain('.Task.ID');
    expect(['constructor', '__proto__']).not.toContain(kind);
  },
  1000,
);

const allows = (grant: string, wanted: string) => isGranted({ stacks: [], grants: [grant] }, wanted);
const additions = fc
  .array(fc.constantFrom('a', '-', '.', '/', ':ro', '\n'), { maxLength: 3 })
  .map((all) => all.join(''));

holds(
  'a grant allows its own value, also read-only, and no longer one',
  fc.tuple(fc.constantFrom('bind=/a', 'volume=a', 'secret=a', 'domain=a.test', 'port=80'), additions),
  ([grant, more]) => {
    expect(allows(grant, grant + more)).toBe(more === '' || more === ':ro');
    expect(allows(grant, more + grant)).toBe(more === '');
  },
);

holds(
  'a wildcard stands for a part of one label',
  fc.tuple(fc.constantFrom('domain=*.a.test', 'domain=a*a.test', 'domain=a.*'), additions),
  ([grant, filling]) => expect(allows(grant, grant.replace('*', filling))).toBe(/^[a-]+$/.test(filling)),
);
