import { expect, test } from 'vitest';
import { describeClosedPort } from './closed-port.ts';

test.each([
  [{}, /not on 127.0.0.1 or another port$/],
  [{ '::1': 80, '10.0.0.3': 9100 }, /listens on \[::1\]:80, but has to listen on 0.0.0.0:80$/],
  [{ '0.0.0.0': 3000 }, /listens on 0.0.0.0:3000, .* or that of the route$/],
  [{ '10.0.0.3': 80 }, /listens on 10.0.0.3:80, [^;]*;[^;]*HOSTNAME: 0.0.0.0/],
  [{ '10.0.0.3': 3000 }, /that of the route; .*HOSTNAME: 0.0.0.0/],
])('a task that listens on %j gets only the advice that fits', (ports, advice) => {
  const listeners = Object.entries(ports).map(([address, port]) => ({ address, port }));
  expect(describeClosedPort(80, { status: { listeners }, attachments: [{ addresses: ['10.0.0.3/24'] }] })).toMatch(
    advice,
  );
});
