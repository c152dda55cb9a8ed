import { describe, expect, test } from 'vitest';
import { logTarget } from './log-targets.ts';

const read = (Name: string, Options: Record<string, string>) => logTarget({ Name, Options });

describe('log servers', () => {
  test.each([
    [
      'syslog',
      { 'syslog-address': 'tcp+tls://logs.example:6514', 'syslog-facility': 'local3', 'syslog-format': 'rfc5424' },
      { address: { transport: 'tls', host: 'logs.example', port: 6514 }, facility: 19, format: 'rfc5424' },
    ],
    [
      'syslog',
      { 'syslog-address': 'udp://[fd00::1]' },
      { address: { transport: 'udp', host: 'fd00::1', port: 514 }, facility: 3 },
    ],
    [
      'gelf',
      { 'gelf-address': 'udp://graylog:12201' },
      { address: { transport: 'udp', host: 'graylog', port: 12_201 }, compression: 'gzip' },
    ],
    ['fluentd', {}, { address: { transport: 'tcp', host: '127.0.0.1', port: 24_224 }, isAcknowledged: false }],
    ['fluentd', { 'fluentd-address': 'unix:///run/f.sock' }, { address: { transport: 'unix', host: '/run/f.sock' } }],
    [
      'loki',
      { 'loki-url': 'http://loki:3100/loki/api/v1/push', 'loki-external-labels': 'job=x,team=a=b', labels: 'tier' },
      { labels: { job: 'x', team: 'a=b' }, labelNames: ['tier'], tag: '{{.ID}}' },
    ],
  ])('%s with %j', (name, options, expected) => {
    expect(read(name, options)).toMatchObject({ driver: name, ...expected });
  });

  test('the node’s own syslog, files and drivers that are not built are none', () => {
    for (const name of ['', 'json-file', 'local', 'none', 'splunk']) expect(read(name, {})).toBeUndefined();
  });

  test.each([
    ['syslog', { 'syslog-address': 'http://x' }, "syslog-address: unsupported scheme: 'http'"],
    ['syslog', { 'syslog-address': 'udp://x', 'syslog-facility': 'nope' }, 'invalid syslog facility: "nope"'],
    ['syslog', { 'syslog-address': 'udp://x', 'syslog-format': 'nope' }, 'Invalid syslog format'],
    ['gelf', { 'gelf-address': 'graylog' }, 'gelf: please provide gelf-address as proto://host:port'],
    ['loki', {}, 'option loki-url is required'],
    ['fluentd', { 'gelf-address': 'x' }, "unknown log opt 'gelf-address' for fluentd log driver"],
    ['fluentd', { 'env-regex': '^A' }, 'the log option env-regex is not supported yet'],
    ['fluentd', { tag: '{{.Nope}}' }, "expanding tag failed: {{.Nope}}: can't evaluate field Nope"],
  ])('%s with %j is refused', (name, options, message) => {
    expect(() => read(name, options)).toThrow(message);
  });
});

test('a gelf server may have an IPv6 address', () => {
  const target = logTarget({ Name: 'gelf', Options: { 'gelf-address': 'udp://[fd00::1]:12201' } });
  expect(target).toMatchObject({ address: { host: 'fd00::1', port: 12_201 } });
});
