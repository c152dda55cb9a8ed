/**
 * Volumes of the driver `local`: their names, and `driver_opts`, with which the node mounts a file
 * system instead of using a folder. Pure.
 */
import { invalid, unsupported } from '../../lib/errors.ts';
import type { Labels, Mount } from '../spec.ts';

export interface VolumeFileSystem {
  readonly type: string;
  readonly device: string;
  /** Comma-separated, as `mount -o` accepts them. */
  readonly options: string;
}

export function hasLocalDriver(volume: Mount['VolumeOptions']): boolean {
  return ['', 'local'].includes(volume?.DriverConfig?.Name ?? '');
}

/** A volume that a plugin provides. Only the plugin knows what its options mean. */
export interface VolumePlugin {
  readonly driver: string;
  readonly options: Labels;
}

/**
 * Returns the plugin that provides a volume, or undefined for the driver `local`. Docker's
 * `:latest` after the name of a driver means nothing.
 */
export function findVolumePlugin(volume: Mount['VolumeOptions']): VolumePlugin | undefined {
  const { Name: name = '', Options: options = {} } = volume?.DriverConfig ?? {};
  return hasLocalDriver(volume) ? undefined : { driver: name.replace(/:latest$/, ''), options };
}

export function isVolumeName(name: string): boolean {
  return /^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}$/.test(name);
}

/** Checks the name of a volume, with Docker's rule and message. */
export function checkVolumeName(name: string): void {
  if (name.length === 1) {
    throw invalid('volume name is too short, names should be at least two alphanumeric characters');
  }
  if (isVolumeName(name)) return;
  throw invalid(
    `"${name}" includes invalid characters for a local volume name, only "[a-zA-Z0-9][a-zA-Z0-9_.-]" are allowed. If you intended to pass a host directory, use absolute path`,
  );
}

/**
 * Reads which file system a volume's options mount. Undefined for a plain folder, and for a plugin.
 * Errors: `invalid`, `unimplemented`.
 */
export function findVolumeFileSystem(volume: Mount['VolumeOptions']): VolumeFileSystem | undefined {
  const { Options: given = {} } = volume?.DriverConfig ?? {};
  if (!hasLocalDriver(volume) || Object.keys(given).length === 0) return undefined;
  const { type = '', device = '', o: options = '', ...others } = given;
  const [other] = Object.keys(others);
  if (other === 'size') throw unsupported('a size limit of volumes is', ': remove the option "size"');
  if (other !== undefined) throw invalid(`invalid option: "${other}"`);
  if (type === '') throw invalid('missing required option: "type"');
  if (device === '') throw invalid('missing required option: "device"');
  const fileSystem = { type, device, options };
  checkServer(fileSystem);
  return fileSystem;
}

/** Finds the path that the options of a local volume bind, as it is written. */
export function findBindDevice(options: Labels): string | undefined {
  return options['o']?.split(',').some((flag) => flag === 'bind' || flag === 'rbind') ? options['device'] : undefined;
}

/** Finds the relative path that a volume binds. A template may give an absolute one. */
export function findRelativeDevice(volume: Mount['VolumeOptions']): string | undefined {
  const device = hasLocalDriver(volume) ? findBindDevice(volume?.DriverConfig?.Options ?? {}) : undefined;
  return device && !/^(\/|\{\{)/.test(device) ? device : undefined;
}

/** Whether this is a type of network or FUSE file system, which other hosts may mount too. */
export function isNetworkFileSystem(type: string): boolean {
  return /^(nfs|cifs|smb|ceph|9p|fuse|autofs|afs|lustre|ocfs2|gfs2|glusterfs|beegfs|orangefs|coda)/.test(type);
}

const isNfs = (type: string) => /^nfs4?$/.test(type);
const isSmb = (type: string) => /^(cifs|smb3)$/.test(type);

/**
 * Checks the server of an NFS or SMB volume, because the kernel would only report "invalid
 * argument".
 */
function checkServer(fileSystem: VolumeFileSystem): void {
  const { type, device } = fileSystem;
  if (isSmb(type) && /^\/\/[^/]*:\d+(\/|$)/.test(device)) {
    throw invalid("port not allowed in CIFS device URL, include 'port' in 'o='");
  }
  if (getServerPort(fileSystem) > 65_535) throw invalid('invalid port in o: use a number up to 65535');
  if (!isNfs(type) || device.includes('{{')) return;
  if (!device.includes(':/')) throw invalid(`the device of a volume of type ${type} is SERVER:/PATH, not "${device}"`);
  if (findServer(fileSystem) === undefined) {
    throw invalid(`a volume of type ${type} needs its server: use the device SERVER${device}, or addr=SERVER in o`);
  }
}

/** The file server's name or address. Undefined: a local file system, or no server given. */
export function findServer({ type, device, options }: VolumeFileSystem): string | undefined {
  if (!isNfs(type) && !isSmb(type)) return undefined;
  const [, given] = addressOption.exec(options) ?? [];
  const [, host] = (isNfs(type) ? /^\[?([^\]]+?)\]?:\// : /^\/\/([^/]+)/).exec(device) ?? [];
  return given || host;
}

const addressOption = /(?<=^|,)(?:addr|ip)=([^,]*)/;

/** Adds the server's resolved address, because the kernel cannot resolve hostnames. */
export function withAddress(fileSystem: VolumeFileSystem, address: string): VolumeFileSystem {
  const { options } = fileSystem;
  const own = `addr=${address}`;
  if (addressOption.test(options)) return { ...fileSystem, options: options.replace(addressOption, own) };
  return { ...fileSystem, options: options === '' ? own : `${options},${own}` };
}

/** The server's port, according to the type and mount options. */
export function getServerPort({ type, options }: VolumeFileSystem): number {
  const given = /(?:^|,)port=(\d+)/.exec(options)?.[1];
  return Number(given ?? (isNfs(type) ? 2049 : 445));
}

/**
 * Redacts passwords and keys for display. A value may be quoted or contain spaces, and CIFS writes
 * a comma in it as two.
 */
export function hidePasswords(options: string): string {
  return options.replace(/((?:pass|secret|token|key)\w{0,32})=(?:"[^"]*"|'[^']*')?(?:,,|[^,])*/gi, '$1=********');
}

/** Formats the file system in terms of `driver_opts`. */
export function describeFileSystem({ type, device, options }: VolumeFileSystem): string {
  return `type=${type}, device=${device}${options === '' ? '' : `, o=${hidePasswords(options)}`}`;
}

/** `driver_opts` of any driver, for messages and lists. */
export function redactOptions(options: Labels): Labels {
  const shown = (key: string, text: string) =>
    /pass|secret|token|key|credential/i.test(key)
      ? '********'
      : hidePasswords(text).replace(/(:\/\/[^:/@]*):[^/@]*@/g, '$1:********@');
  return Object.fromEntries(Object.entries(options).map(([key, text]) => [key, shown(key, text)]));
}

export function describePlugin({ driver, options }: VolumePlugin): string {
  const pairs = Object.entries(redactOptions(options)).map(([key, text]) => `${key}=${text}`);
  return [`driver=${driver}`, ...pairs.sort()].join(', ');
}
