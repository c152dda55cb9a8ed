/**
 * Log servers that nodes send the output of their tasks to: Docker's options of the drivers
 * `syslog`, `journald`, `gelf`, `fluentd` and Grafana's `loki`. Pure.
 */
import { invalid, unsupported } from '../../lib/errors.ts';
import { dockerFunctions } from '../../lib/go-functions.ts';
import { quote } from '../../lib/text.ts';
import type { Labels, TaskSpec } from '../spec.ts';
import { anyTask, expandTemplate, type TemplateContext } from './template.ts';
import { TemplateBudget } from './template-budget.ts';

export interface LogAddress {
  readonly transport: 'udp' | 'tcp' | 'tls' | 'unix' | 'unixgram';
  /** A host, or the path of a socket. */
  readonly host: string;
  readonly port: number;
}

/** Paths on the node. */
export interface LogTls {
  readonly caFile?: string;
  readonly certFile?: string;
  readonly keyFile?: string;
  readonly isUnverified: boolean;
}

export const syslogFormats = ['', 'rfc3164', 'rfc5424', 'rfc5424micro'] as const;

export type LogTarget = LogExtras &
  (
    | {
        readonly driver: 'syslog';
        readonly address: LogAddress;
        readonly tls: LogTls;
        readonly facility: number;
        readonly format: (typeof syslogFormats)[number];
      }
    | { readonly driver: 'journald' }
    | { readonly driver: 'gelf'; readonly address: LogAddress; readonly compression: 'gzip' | 'zlib' | 'none' }
    | {
        readonly driver: 'fluentd';
        readonly address: LogAddress;
        readonly isAcknowledged: boolean;
        readonly isPrecise: boolean;
      }
    | { readonly driver: 'loki'; readonly url: string; readonly labels: Labels; readonly tenant: string }
  );

/** Metadata sent with each line. */
export interface LogExtras {
  /** A template, see `LogFacts`. */
  readonly tag: string;
  /** Names of container labels. */
  readonly labelNames: readonly string[];
  /** Names of variables. */
  readonly variableNames: readonly string[];
}

/**
 * The fields available to a tag template: Docker's container fields and the usual template context.
 */
export interface LogFacts extends TemplateContext {
  readonly ID: string;
  readonly FullID: string;
  readonly Name: string;
  readonly Command: string;
  readonly ImageID: string;
  readonly ImageFullID: string;
  readonly ImageName: string;
  readonly Hostname: string;
  readonly DaemonName: string;
  readonly ContainerLabels: Labels;
}

/** Without this bound, a short chain of `json` or `join` would produce gigabytes. */
const argumentCharsMax = 1024;
const shortened = (value: unknown) => (typeof value === 'string' ? value.slice(0, argumentCharsMax) : value);

const library: typeof dockerFunctions = {
  ...Object.fromEntries(
    Object.entries(dockerFunctions).map(([name, run]) => [
      name,
      (...args: unknown[]) => shortened(run(...args.map(shortened))),
    ]),
  ),
  // A missing part of a `split` is empty, because the manager checks a tag without the real values.
  index: (value, ...keys) =>
    Array.isArray(value) ? (value[Number(keys[0])] ?? '') : dockerFunctions['index']?.(value, ...keys),
  // For the same reason, a slice may reach beyond the end.
  slice: (value, ...bounds) => (Array.isArray(value) ? value : String(value)).slice(...bounds.map(Number)),
};

export function expandTag(tag: string, facts: LogFacts, budget?: TemplateBudget): string {
  return expandTemplate(tag, { library, ...facts }, 'tag', budget);
}

const common = ['tag', 'labels', 'env'];
/** Accepted but irrelevant to forwarding: containers never block on a log server. */
const ignoredOptions =
  'mode max-buffer-size cache-disabled cache-compress cache-max-size cache-max-file max-size max-file no-file keep-file'.split(
    ' ',
  );

const own = {
  syslog: 'address facility format tls-ca-cert tls-cert tls-key tls-skip-verify',
  journald: '',
  gelf: 'address compression-type compression-level tcp-max-reconnect tcp-reconnect-delay',
  fluentd:
    'address async async-connect async-reconnect-interval buffer-limit max-retries request-ack retry-wait sub-second-precision read-timeout write-timeout',
  loki: 'url external-labels tenant-id batch-size batch-wait min-backoff max-backoff retries timeout',
} as const satisfies Record<LogTarget['driver'], string>;

/** Every log driver that nodes have. */
export const logDrivers = ['json-file', 'local', ...Object.keys(own)].sort();

/** Rejected rather than ignored, because they would change which logs arrive. */
const unsupportedOptions = /^((labels|env)-regex|loki-(pipeline-stages|pipeline-stage-file|relabel-config|tls-.+))$/;

/**
 * Reads where a log driver sends its lines. Returns undefined for a driver that sends nothing.
 * Errors: `invalid`.
 */
export function logTarget(driver: TaskSpec['LogDriver']): LogTarget | undefined {
  const { Name: name = '', Options: options = {} } = driver ?? {};
  if (!isSender(name)) return undefined;
  const known = [...own[name].split(' ').map((option) => `${name}-${option}`), ...common, ...ignoredOptions];
  const unknown = Object.keys(options).find((option) => !known.includes(option));
  if (unknown !== undefined && unsupportedOptions.test(unknown)) throw unsupported(`the log option ${unknown} is`);
  if (unknown !== undefined) throw invalid(`unknown log opt '${unknown}' for ${name} log driver`);
  const names = (option: string) => (options[option] ?? '').split(',').filter((one) => one !== '');
  const tag = options['tag'] ?? '{{.ID}}';
  expandTag(tag, anything);
  return { tag, labelNames: names('labels'), variableNames: names('env'), ...readers[name](options) };
}

function isSender(name: string): name is LogTarget['driver'] {
  return Object.hasOwn(own, name);
}

const anything: LogFacts = {
  ...anyTask,
  ID: 'x',
  FullID: 'x',
  Name: 'x',
  Command: 'x',
  ImageID: 'x',
  ImageFullID: 'x',
  ImageName: 'x',
  Hostname: 'x',
  DaemonName: 'x',
  ContainerLabels: {},
};

type Own<D extends LogTarget['driver']> = Omit<Extract<LogTarget, { driver: D }>, keyof LogExtras>;

const readers: { readonly [D in LogTarget['driver']]: (options: Labels) => Own<D> } = {
  syslog(options) {
    const address = options['syslog-address'] || 'unixgram:///dev/log';
    const format = syslogFormats.find((one) => one === (options['syslog-format'] ?? ''));
    if (format === undefined) throw invalid('Invalid syslog format');
    const { 'syslog-tls-ca-cert': caFile, 'syslog-tls-cert': certFile, 'syslog-tls-key': keyFile } = options;
    return {
      driver: 'syslog',
      address: addressOf(address, 'syslog-address', {
        schemes: ['udp', 'tcp', 'tcp+tls', 'unix', 'unixgram'],
        port: 514,
      }),
      format,
      facility: facilityOf(options['syslog-facility'] ?? 'daemon'),
      // `syslog-tls-skip-verify` applies if present, whatever its value.
      tls: { ...files({ caFile, certFile, keyFile }), isUnverified: options['syslog-tls-skip-verify'] !== undefined },
    };
  },
  journald: () => ({ driver: 'journald' }),
  gelf(options) {
    const address = options['gelf-address'] ?? '';
    if (!/^(udp|tcp):\/\/([^:]+|\[[^\]]+\]):\d+$/.test(address)) {
      throw invalid('gelf: please provide gelf-address as proto://host:port');
    }
    const compression = options['gelf-compression-type'] ?? 'gzip';
    if (compression !== 'gzip' && compression !== 'zlib' && compression !== 'none') {
      throw invalid(`gelf: invalid compression type ${quote(compression)}`);
    }
    return {
      driver: 'gelf',
      address: addressOf(address, 'gelf-address', { schemes: ['udp', 'tcp'], port: 0 }),
      compression,
    };
  },
  fluentd(options) {
    const given = options['fluentd-address'] || '127.0.0.1:24224';
    const address = given.includes('://') ? given : `tcp://${given}`;
    return {
      driver: 'fluentd',
      address: addressOf(address, 'fluentd-address', { schemes: ['tcp', 'tls', 'unix'], port: 24_224 }),
      isAcknowledged: options['fluentd-request-ack'] === 'true',
      isPrecise: options['fluentd-sub-second-precision'] === 'true',
    };
  },
  loki(options) {
    const url = options['loki-url'] ?? '';
    if (!/^https?:\/\/[^/\s]+/.test(url) || !URL.canParse(url))
      throw invalid('loki: option loki-url is required: http(s)://HOST:3100/loki/api/v1/push');
    const pairs = (options['loki-external-labels'] ?? '').split(',').filter((pair) => pair !== '');
    const budget = new TemplateBudget();
    const labels = pairs.map((pair): [string, string] => {
      const [name = '', ...value] = pair.split('=');
      expandTag(value.join('='), anything, budget);
      if (/^[A-Za-z_]\w*$/.test(name) && value.length > 0) return [name, value.join('=')];
      throw invalid(`loki: invalid external label ${quote(pair)}: use NAME=VALUE`);
    });
    return { driver: 'loki', url, labels: Object.fromEntries(labels), tenant: options['loki-tenant-id'] ?? '' };
  },
};

function files(given: Readonly<Record<string, string | undefined>>): Omit<LogTls, 'isUnverified'> {
  return Object.fromEntries(Object.entries(given).filter(([, path]) => path !== undefined && path !== ''));
}

interface AddressRule {
  readonly schemes: readonly string[];
  readonly port: number;
}

function addressOf(text: string, option: string, { schemes, port }: AddressRule): LogAddress {
  const [, scheme = '', rest = ''] = /^([a-z+]+):\/\/(.+)$/.exec(text) ?? [];
  if (!schemes.includes(scheme))
    throw invalid(`${option}: unsupported scheme: '${scheme}' (known: ${schemes.join(', ')})`);
  if (scheme === 'unix' || scheme === 'unixgram') return { transport: scheme, host: rest, port: 0 };
  const [, host = '', given] = /^\[?([^\]/]+?)\]?(?::(\d{1,5}))?\/?$/.exec(rest) ?? [];
  const number = Number(given ?? port);
  if (host === '' || number < 1 || number > 65_535)
    throw invalid(`${option}: ${quote(text)} is not SCHEME://HOST:PORT`);
  return { transport: scheme === 'tcp+tls' ? 'tls' : (scheme as LogAddress['transport']), host, port: number };
}

const facilities = 'kern user mail daemon auth syslog lpr news uucp cron authpriv ftp'.split(' ');

function facilityOf(text: string): number {
  const named = facilities.indexOf(text);
  const local = /^local([0-7])$/.exec(text)?.[1];
  const facility = named >= 0 ? named : local === undefined ? Number(text || Number.NaN) : 16 + Number(local);
  if (Number.isInteger(facility) && facility >= 0 && facility <= 23) return facility;
  throw invalid(`invalid syslog facility: ${quote(text)}`);
}
