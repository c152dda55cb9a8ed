/**
 * Container options. Invalid values get Docker's error messages; errors for unsupported options
 * name the option.
 */
import { invalid, isKind, unsupported } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';
import { defaultStopGrace } from '../defaults.ts';
import { checkSecretVariables, variableOf } from '../services/secret-variables.ts';
import type {
  ConfigReference,
  ContainerSpec,
  DnsConfig,
  FileTarget,
  Healthcheck,
  Privileges,
  SecretReference,
  Ulimit,
} from '../spec.ts';
import { capability } from '../values/capabilities.ts';
import { parseImageReference } from '../values/image-reference.ts';
import { address, hostname, hostsLine, within, withoutNull, word } from '../values/parse.ts';
import { signalNumber } from '../values/signal.ts';
import { checkTemplate } from '../values/template.ts';
import { checkTargets, mount } from './mount.ts';
import {
  boolean,
  choice,
  integer,
  labels,
  list,
  object,
  option,
  refused,
  string,
  type Type,
  unsigned,
} from './types.ts';

const millisecond = 1_000_000;
const strings = list(string);

/** A list of strings validated by `read`. Errors start with `prefix`. */
function texts(prefix: string, read: (value: string) => unknown): Type<readonly string[]> {
  return option(strings, { check: (values, key) => within(`${prefix}: ${key}`, () => values.map(read)) });
}

export function notNegative(what: string): (value: number) => void {
  return (value) => {
    if (value < 0) throw invalid(`${what} cannot be negative`);
  };
}

const probeTime = option(integer, {
  check(value, key) {
    if (value !== 0 && value < millisecond) {
      throw invalid(`ContainerSpec: ${key} in HealthConfig cannot be less than 1ms`);
    }
  },
});

const healthcheck = object<Healthcheck>({
  // Like Docker, nodes do not run a test that begins with neither CMD nor CMD-SHELL.
  Test: strings,
  Interval: probeTime,
  Timeout: probeTime,
  StartPeriod: probeTime,
  StartInterval: probeTime,
  Retries: option(integer, { check: notNegative('ContainerSpec: Retries in HealthConfig') }),
});

const dns = object<DnsConfig>({
  Nameservers: texts('ContainerSpec: DNSConfig', address),
  Search: texts('ContainerSpec: DNSConfig', word),
  Options: texts('ContainerSpec: DNSConfig', word),
});

/** The kernel's resource limits, by Docker's names for them. */
const ulimits = 'core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack'.split(
  ' ',
);

const ulimit = object<Ulimit>(
  { Name: string, Hard: integer, Soft: integer },
  {
    zero: { Name: '', Hard: 0, Soft: 0 },
    check({ Name: name, Hard: hard, Soft: soft }) {
      if (!ulimits.includes(name)) throw invalid(`invalid ulimit type: ${name} (known: ${ulimits.join(', ')})`);
      if (soft > hard && hard !== -1) {
        throw invalid(`ulimit soft limit must be less than or equal to hard limit: ${soft} > ${hard}`);
      }
    },
  },
);

const privileges = object<Privileges>({
  CredentialSpec: refused('credential specs are'),
  SELinuxContext: object<NonNullable<Privileges['SELinuxContext']>>(
    { Disable: boolean },
    { refused: Object.fromEntries(['User', 'Role', 'Type', 'Level'].map((key) => [key, 'SELinux contexts are'])) },
  ),
  Seccomp: object<NonNullable<Privileges['Seccomp']>>({
    Mode: choice(['default', 'unconfined'], (mode) => unsupported(`seccomp mode "${mode}" is`)),
    Profile: refused('custom seccomp profiles are'),
  }),
  AppArmor: object<NonNullable<Privileges['AppArmor']>>({
    Mode: choice(['default', 'disabled'], (mode) => unsupported(`AppArmor mode "${mode}" is`)),
  }),
  NoNewPrivileges: boolean,
});

const accountId = option(string, {
  check(id, key) {
    if (!/^\d+$/.test(id)) throw invalid(`the ${key} of a secret or config must be a number, not ${quote(id)}`);
  },
});

/** Where the file of a secret or config is in the container. */
const fileTarget = (kind: 'secret' | 'config') =>
  object<FileTarget>(
    {
      Name: option(string, {
        check(name) {
          if (name.split('/').includes('..') && !(kind === 'secret' && variableOf({ Name: name }) !== undefined))
            throw invalid(`the target '${name}' of a secret or config leaves its directory`);
        },
      }),
      UID: accountId,
      GID: accountId,
      Mode: unsigned,
    },
    { zero: { Name: '', UID: '0', GID: '0', Mode: 0 } },
  );

export const containerRules = object<ContainerSpec>(
  {
    Image: string,
    Labels: labels,
    Command: strings,
    Args: strings,
    Hostname: option(string, { check: checkHostname }),
    Env: option(strings, { check: (variables) => variables.forEach(checkVariable) }),
    Dir: string,
    User: string,
    Groups: strings,
    Init: boolean,
    StopSignal: option(string, { check: signalNumber }),
    TTY: boolean,
    OpenStdin: boolean,
    ReadOnly: boolean,
    Mounts: option(list(mount), { check: checkTargets }),
    StopGracePeriod: option(integer, {
      check: notNegative('ContainerSpec: StopGracePeriod'),
      default: defaultStopGrace,
    }),
    Healthcheck: healthcheck,
    Hosts: texts('ContainerSpec', hostsLine),
    DNSConfig: dns,
    Secrets: list(
      object<SecretReference>(
        { File: fileTarget('secret'), SecretID: string, SecretName: string },
        { zero: { SecretID: '', SecretName: '' } },
      ),
    ),
    Configs: list(
      object<ConfigReference>(
        {
          File: fileTarget('config'),
          Runtime: refused('configs of the runtime (credential specs) are'),
          ConfigID: string,
          ConfigName: string,
        },
        { zero: { ConfigID: '', ConfigName: '' } },
      ),
    ),
    Isolation: choice(['default'], (isolation) =>
      invalid(`invalid isolation (${isolation}): Linux only supports "default"`),
    ),
    Sysctls: option(labels, { check: checkSysctls }),
    CapabilityAdd: option(strings, { check: (names) => names.map(capability) }),
    CapabilityDrop: option(strings, { check: (names) => names.map(capability) }),
    Ulimits: list(ulimit),
    OomScoreAdj: option(integer, {
      check(score) {
        if (Math.abs(score) <= 1000) return;
        throw invalid(`Invalid value ${score}, range for oom score adj is [-1000, 1000]`);
      },
    }),
    Privileges: privileges,
  },
  {
    zero: { Image: '' },
    check(spec) {
      checkImage(spec.Image);
      withoutNull(spec);
      checkSecretVariables(spec);
    },
  },
);

function checkImage(image: string): void {
  if (!image) throw invalid('ContainerSpec: image reference must be provided');
  try {
    parseImageReference(image);
  } catch (error) {
    if (!isKind(error, 'invalid')) throw error;
    throw invalid(`ContainerSpec: ${JSON.stringify(image)} is not a valid repository/tag`);
  }
}

/**
 * Checks a hostname. Of a template, only the syntax is checked here: the node checks the hostname
 * that it expands to.
 */
function checkHostname(text: string): void {
  checkTemplate(text, 'hostname');
  if (!text.includes('{{')) within('ContainerSpec: Hostname', () => hostname(text));
}

function checkVariable(variable: string): void {
  if (variable === '' || variable.startsWith('=')) throw invalid(`invalid environment variable: ${variable}`);
  checkTemplate(variable, 'env');
}

function checkSysctls(sysctls: Readonly<Record<string, string>>): void {
  const odd = Object.keys(sysctls).find((name) => !/^[\w-]+([./][\w-]+)+$/.test(name));
  if (odd !== undefined) throw invalid(`${quote(odd)} is not a name of a sysctl`);
}
