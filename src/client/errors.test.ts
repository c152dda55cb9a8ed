import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { TestApi } from '../api/testing/fake-node.ts';
import { decodeDetails, encodeDetails } from '../lib/error-details.ts';
import { invalid } from '../lib/errors.ts';
import { fromServiceError, toStatus } from '../rpc/status.ts';
import { createClient, DaemonError } from './index.ts';

test("the details of the leader's error reach the client, whatever its message says", async () => {
  const details = { code: 'route_in_use', holder: 'web', refused: { kind: 'service', name: 'ü\n', reason: 'no' } };
  const forwarded = fromServiceError(Object.assign(new Error('x'), toStatus(invalid('reworded', details))), 'm1');
  const api = await TestApi.make();
  vi.spyOn(api.node, 'resolveImage').mockRejectedValue(forwarded);
  const path = join(tmpdir(), `tsc-errors-${process.pid}.sock`);
  await api.app.listen({ path });
  onTestFinished(() => api.app.close());
  const client = createClient({ host: `unix://${path}` });
  await expect(client.images.distribution('x')).rejects.toMatchObject({ message: 'reworded', details });
});

test.each([
  ['update out of sequence', { code: 'out_of_sequence' }],
  ["port '80' is already in use by service 'a' (x) as an ingress port", { code: 'port_in_use' }],
  ['network n is in use by task t', { code: 'in_use_by_task' }],
  ['remove v: node n1: volume is in use - [t]', { code: 'in_use_by_task' }],
  ['remove v: volume is in use - [web]', {}],
  ['service a not found: did you mean x_a or y_a?', { meant: ['x_a', 'y_a'] }],
  ['failed to create secret s: too large', { refused: { kind: 'secret', name: 's', reason: 'too large' } }],
])('the details of a released daemon are in its message: %s', (message, details) => {
  expect(new DaemonError(400, message).details).toEqual(details);
});

test('details that are damaged, unknown or too long are left out', () => {
  for (const header of ['%', '{', 'null', '[]', undefined]) expect(decodeDetails(header)).toBeUndefined();
  expect(decodeDetails('{"code":"newer","refused":{"kind":1},"meant":[1,"a"]}')).toEqual({ meant: ['a'] });
  expect(encodeDetails({ holder: 'x'.repeat(20_000) })).toBeUndefined();
});
