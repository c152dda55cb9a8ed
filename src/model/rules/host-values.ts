/** Parsers for the values of host access, in Docker's syntax. Errors: `invalid`. */
import { invalid } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';

export interface DeviceUse {
  /** A device, or a folder of devices. */
  readonly host: string;
  /** The device's path in the container. */
  readonly path: string;
  /** Any of `r`, `w` and `m`. */
  readonly access: string;
}

export interface DeviceRule {
  readonly type: string;
  /** Absent: all. */
  readonly major?: number;
  readonly minor?: number;
  readonly access: string;
}

export const runtimePattern = /^[A-Za-z0-9][\w.-]{0,62}$/;

export function runtimeName(text: string): string {
  if (text === '' || runtimePattern.test(text)) return text;
  throw invalid(`invalid runtime name ${quote(text)}: use a name that "daemon --runtime" defines`);
}

const isMode = (text: string) => /^(?!.*(.).*\1)[rwm]{1,3}$/.test(text);

/** Parses Docker's `HOST[:CONTAINER][:rwm]`. */
export function deviceUse(text: string): DeviceUse {
  const [host = '', second, third, ...others] = text.split(':');
  const path = second === undefined || isMode(second) ? host : second;
  const access = third ?? (second !== undefined && isMode(second) ? second : 'rwm');
  const isPath = (value: string) => value.startsWith('/dev/') && !value.split('/').includes('..');
  if (others.length === 0 && isPath(host) && path.startsWith('/') && isMode(access)) return { host, path, access };
  throw invalid(`invalid device specification: ${quote(text)}: use /dev/NAME[:PATH][:rwm]`);
}

export function cdiName(text: string): string {
  if (/^[\w.-]+\/[\w.-]+=[\w.:-]+$/.test(text)) return text;
  throw invalid(`invalid device specification: ${quote(text)}: use /dev/NAME[:PATH][:rwm] or VENDOR/CLASS=NAME`);
}

export function deviceRule(text: string): DeviceRule {
  const [, type, major, minor, access] = /^([abc]) (\d{1,7}|\*):(\d{1,7}|\*) ([rwm]{1,3})$/.exec(text) ?? [];
  if (type === undefined || access === undefined) throw invalid(`invalid device cgroup format ${quote(text)}`);
  return {
    type,
    ...(major === '*' ? {} : { major: Number(major) }),
    ...(minor === '*' ? {} : { minor: Number(minor) }),
    access,
  };
}

export type SecurityOption = 'seccomp' | 'apparmor' | 'no-new-privileges';

/** Parses a value of Docker's `--security-opt`. Errors: `invalid`, also for unsupported options. */
export function securityOption(text: string): SecurityOption {
  if (/^no-new-privileges([:=]true)?$/.test(text)) return 'no-new-privileges';
  const [, kind] = /^(seccomp|apparmor)[:=]unconfined$/.exec(text) ?? [];
  if (kind !== undefined) return kind as SecurityOption;
  throw invalid(
    `invalid security option: ${quote(text)}: use no-new-privileges, seccomp=unconfined or apparmor=unconfined`,
  );
}
