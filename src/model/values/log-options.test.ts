import { expect, test } from 'vitest';
import { logLimits, logWarnings } from './log-options.ts';

test('the limits of json-file and local are kept, in units of 1000 as Docker reads them', () => {
  expect(logLimits({ Name: 'json-file', Options: { 'max-size': '10m', 'max-file': '5' } })).toEqual({
    fileBytesMax: 10_000_000,
    filesMax: 5,
    discards: false,
  });
  expect(logLimits({ Name: 'local', Options: { 'max-size': '1.5k' } })).toMatchObject({ fileBytesMax: 1500 });
  expect(logLimits(undefined)).toEqual(logLimits({ Name: '', Options: {} }));
});

test('Docker’s other options are taken and named as without effect', () => {
  const driver = { Options: { tag: '{{.Name}}', labels: 'tier', env: 'A', compress: 'true', mode: 'non-blocking' } };
  expect(logLimits(driver)).toEqual(logLimits(undefined));
  expect(logWarnings(driver)).toEqual(['log options without effect here: compress, env, labels, mode, tag']);
  expect(logWarnings({ Options: { 'max-size': '1m' } })).toEqual([]);
});

test('a driver that is not built keeps the log in files, and a warning says that nothing is sent', () => {
  const driver = { Name: 'splunk', Options: { tag: 'x', 'max-file': '2' } };
  expect(logLimits(driver)).toEqual({ ...logLimits(undefined), filesMax: 2 });
  expect(logWarnings(driver)).toEqual([
    'log driver "splunk" is not built yet: nothing is sent there. The nodes keep the log in files, as with json-file; "service logs" shows it',
  ]);
});

test('a log that is sent to a server is kept as well, as long as its cache options say', () => {
  const driver = { Name: 'fluentd', Options: { 'fluentd-address': 'x:24224', 'cache-max-size': '1m' } };
  expect(logLimits(driver)).toEqual({ fileBytesMax: 1_000_000, filesMax: 5, discards: false });
  expect(logWarnings(driver)).toEqual([]);
  expect(logWarnings({ Name: 'syslog' })).toEqual([]);
});

test('the driver none keeps nothing', () => {
  expect(logLimits({ Name: 'none' })).toMatchObject({ discards: true });
  expect(logWarnings({ Name: 'none' })).toEqual([]);
});

test('any number of files is taken, and a thousand are kept', () => {
  expect(logLimits({ Options: { 'max-file': '200' } })).toMatchObject({ filesMax: 200 });
  const many = { Options: { 'max-file': '5000' } };
  expect([logLimits(many).filesMax, logWarnings(many)]).toEqual([1000, ['at most 1000 log files of a task are kept']]);
});

test.each([
  [{ Options: { 'max-size': 'big' } }, 'invalid log option max-size: "big"'],
  [{ Options: { 'max-file': '0' } }, 'invalid log option max-file: "0"'],
  [{ Options: { 'syslog-address': 'x' } }, "unknown log opt 'syslog-address' for json-file log driver"],
])('%j is refused', (driver, message) => expect(() => logLimits(driver)).toThrow(message));
