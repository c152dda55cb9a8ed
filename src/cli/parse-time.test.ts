import { expect, onTestFinished, test, vi } from 'vitest';
import { secondsOf } from './parse-time.ts';

test.each([
  ['America/Los_Angeles', '2027-01-02', '2027-01-02T08:00Z'],
  ['America/Los_Angeles', '2027-01-02T00:00', '2027-01-02T08:00Z'],
  ['America/Los_Angeles', '2027-07', '2027-07-01T07:00Z'],
  ['America/Los_Angeles', '2027-01-02Z', '2027-01-02T00:00Z'],
  ['America/Los_Angeles', '2027-01-02-03:00', '2027-01-02T03:00Z'],
  ['Europe/Berlin', '1970-01-01', '1970-01-01T00:00Z'],
])('in %s, %s means %s', (zone, text, meant) => {
  vi.stubEnv('TZ', zone);
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(secondsOf(text, { flag: 'since', now: 0 })).toBe(`${Date.parse(meant) / 1000}`);
});
