/** The options of a mount. */
import { type ClusterError, invalid, unsupported } from '../../lib/errors.ts';
import type { Mount } from '../spec.ts';
import { checkTemplate } from '../values/template.ts';
import { checkVolumeName, findVolumeFileSystem, hasLocalDriver } from '../values/volume-options.ts';
import { boolean, choice, integer, labels, list, object, option, string, unsigned } from './types.ts';

export const propagations = ['rprivate', 'private', 'rshared', 'shared', 'rslave', 'slave'] as const;
const mountPath = option(string, { check: (path) => checkTemplate(path, 'mounts') });
const templates = option(labels, {
  check: (texts) => Object.values(texts).forEach((text) => checkTemplate(text, 'mounts')),
});

export const mount = object<Mount>(
  {
    Type: string,
    Source: mountPath,
    Target: mountPath,
    ReadOnly: boolean,
    // Only Docker on macOS uses this option.
    Consistency: option(string, { defaultAliases: ['default', 'consistent', 'cached', 'delegated'] }),
    BindOptions: object<NonNullable<Mount['BindOptions']>>({
      Propagation: choice(propagations, (mode) => mountError('bind', `invalid propagation mode: ${mode}`)),
      NonRecursive: boolean,
      CreateMountpoint: boolean,
      ReadOnlyNonRecursive: boolean,
      ReadOnlyForceRecursive: boolean,
    }),
    VolumeOptions: object<NonNullable<Mount['VolumeOptions']>>(
      {
        NoCopy: boolean,
        Labels: templates,
        Subpath: option(string, { check: checkSubpath }),
        DriverConfig: object<NonNullable<NonNullable<Mount['VolumeOptions']>['DriverConfig']>>({
          Name: option(string, { default: 'local' }),
          Options: templates,
        }),
      },
      // A task with another driver waits for a node that has it, as in Swarm.
      { check: findVolumeFileSystem },
    ),
    TmpfsOptions: object<NonNullable<Mount['TmpfsOptions']>>({
      SizeBytes: integer,
      Mode: unsigned,
      Options: option(list(list(string)), { check: (options) => options.forEach(checkTmpfsOption) }),
    }),
  },
  {
    zero: { Type: '', Target: '' },
    refused: { ImageOptions: 'image mounts are', ClusterOptions: 'cluster mounts are' },
    check: checkMount,
  },
);

function checkMount(given: Mount): void {
  const { Type: type, Source: source = '', Target: target, VolumeOptions: volume, TmpfsOptions: tmpfs } = given;
  if (target === '') throw mountError(type, 'field Target must not be empty');
  checkPath(type, target);
  if (target.split('/').every((part) => ['', '.', '..'].includes(part)))
    throw mountError(type, "invalid specification: destination can't be '/'");
  switch (type) {
    case 'bind':
      if (source === '') throw mountError(type, 'field Source must not be empty');
      checkPath(type, source);
      return refuseOptions(given, ['VolumeOptions', 'TmpfsOptions']);
    case 'volume':
      if (source === '' && volume?.Subpath) {
        throw mountError(type, 'must not set Subpath when using anonymous volumes');
      }
      if (source !== '' && !source.includes('{{') && hasLocalDriver(volume)) checkVolumeName(source);
      return refuseOptions(given, ['BindOptions', 'TmpfsOptions']);
    case 'tmpfs':
      if (source !== '') throw mountError(type, 'field Source must not be specified');
      if ((tmpfs?.SizeBytes ?? 0) < 0) throw mountError(type, 'negative size is not allowed');
      return refuseOptions(given, ['BindOptions', 'VolumeOptions']);
    case 'npipe':
    case 'cluster':
    case 'image':
      throw unsupported(`mounts of type ${type} are`);
    default:
      throw mountError(type, 'mount type unknown');
  }
}

type OptionsKey = 'BindOptions' | 'VolumeOptions' | 'TmpfsOptions';

function refuseOptions(mount: Mount, others: readonly OptionsKey[]): void {
  const other = others.find((key) => mount[key] !== undefined);
  if (other !== undefined) throw mountError(mount.Type, `field ${other} must not be specified`);
}

function checkSubpath(path: string): void {
  if (!path.startsWith('/') && !path.split('/').includes('..')) return;
  throw mountError('volume', 'subpath must be a relative path within the volume');
}

/**
 * The options of a tmpfs. Docker supports only `exec`. The others are those of a Compose file's
 * `tmpfs`.
 */
const tmpfsOptions = 'exec noexec rw ro suid nosuid dev nodev uid gid nr_blocks nr_inodes huge mpol'.split(' ');

function checkTmpfsOption([name = '']: readonly string[]): void {
  if (!tmpfsOptions.includes(name)) throw mountError('tmpfs', `invalid option: ${name}`);
}

function checkPath(type: string, path: string): void {
  if (!path.startsWith('/')) throw mountError(type, `invalid mount path: '${path}' mount path must be absolute`);
}

export function mountError(type: string, reason: string): ClusterError {
  return invalid(`invalid mount config for type "${type}": ${reason}`);
}

export function checkTargets(mounts: readonly Mount[]): void {
  const targets = mounts.map(({ Target }) => Target);
  const repeated = targets.find((target, at) => targets.indexOf(target) < at);
  if (repeated !== undefined) throw invalid(`ContainerSpec: duplicate mount point: ${repeated}`);
}
