import { expect, test } from 'vitest';
import { hideServiceValues } from './hidden-values.ts';

const hide = (ContainerSpec) => hideServiceValues({ TaskTemplate: { ContainerSpec } }).TaskTemplate.ContainerSpec;
const hidden = '(hidden)';

test.each([
  [{}, {}],
  [{ Args: ['redis-server', '--requirepass', 'pw'] }, { Args: ['redis-server', hidden] }],
  [{ Args: ['./bin/worker.sh'] }, { Args: ['./bin/worker.sh'] }],
  [{ Args: ['-ppw'] }, { Args: [hidden] }],
  [{ Args: ['redis://:pw@cache'] }, { Args: [hidden] }],
  [{ Args: ['KEY=pw', 'app'] }, { Args: [hidden] }],
  [{ Command: ['app --key pw'] }, { Command: [hidden] }],
  [
    { Command: ['app'], Args: ['pw'] },
    { Command: ['app'], Args: [hidden] },
  ],
  [
    { Command: ['sh', '-c', 'app pw'], Args: [] },
    { Command: ['sh', hidden], Args: [] },
  ],
  [
    { Command: [''], Args: ['app', 'pw'] },
    { Command: [''], Args: ['app', hidden] },
  ],
])('read-only access gets the command %j as %j', (given, shown) => {
  expect(hide(given)).toStrictEqual(shown);
});

test.each([
  [[], []],
  [['NONE'], ['NONE']],
  [
    ['CMD', 'redis-cli', '-a', 'pw'],
    ['CMD', 'redis-cli', hidden],
  ],
  [
    ['CMD-SHELL', 'pg_isready'],
    ['CMD-SHELL', 'pg_isready'],
  ],
  [
    ['CMD-SHELL', ' mysqladmin\tping -ppw'],
    ['CMD-SHELL', `mysqladmin ${hidden}`],
  ],
  [
    ['CMD-SHELL', 'PGPASSWORD=pw psql'],
    ['CMD-SHELL', hidden],
  ],
  [['curl -u me:pw localhost'], [hidden]],
])('read-only access gets the health check %j as %j', (Test, shown) => {
  expect(hide({ Healthcheck: { Test, Retries: 2 } })).toEqual({ Healthcheck: { Test: shown, Retries: 2 } });
});
