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

holds(
  'a grant allows its own value, also read-only, and a wildcard stands for no dot',
  fc.tuple(kinds, values, textOf('a', '-', '.', '/', ':ro', '\n')),
  ([kind, value, filling]) => {
    const grant = `${kind}=${value}`;
    if (!isGrantable(grant)) return;
    const allows = (wanted: string) => isGranted({ stacks: [], grants: [grant] }, wanted);
    expect([allows(grant), allows(`other-${grant}`)]).toEqual([true, false]);
    if (value.includes('*')) expect(allows(grant.replace('*', filling))).toBe(/^[a-]+$/.test(filling));
    else expect(allows(grant + filling)).toBe(filling === '' || filling === ':ro');
  },
  1000,
);
