import { defined } from '../lib/defined.ts';
import { invalid } from '../lib/errors.ts';
import { volumeBackupLabel } from '../model/backups/settings.ts';
import { ownLabels } from '../model/services/labels.ts';
import type { Labels, Mount } from '../model/spec.ts';
import { findBindDevice } from '../model/values/volume-options.ts';
import { oneNodeLabel } from '../model/volumes/volume.ts';
import type { VolumeEntry, VolumeUse } from './file/document.ts';
import { parseBytes } from './file/values.ts';
import { type ConvertInput, cleanTarget, scopedName, stackLabels } from './names.ts';
import { splitOnce } from './ports.ts';

export function convertMount(use: VolumeUse, input: ConvertInput): Mount {
  if (use.target === '') throw invalid('invalid volume: target is missing');
  const base = {
    Type: use.type,
    Target: use.target,
    ...(use.read_only === true ? { ReadOnly: true } : {}),
    ...defined({ Consistency: use.consistency }),
  };
  for (const part of ['bind', 'volume', 'tmpfs'] as const) {
    if (use[part] !== undefined && use.type !== part) {
      throw invalid(`${part} options are incompatible with type ${use.type}`);
    }
  }
  switch (use.type) {
    case 'volume':
      return { ...base, ...volumeParts(use, input) };
    case 'bind': {
      const options = {
        ...defined({ Propagation: use.bind?.propagation }),
        ...(use.bind?.create_host_path === true ? { CreateMountpoint: true } : {}),
      };
      return {
        ...base,
        Source: use.source ?? '',
        ...(Object.keys(options).length > 0 ? { BindOptions: options } : {}),
      };
    }
    case 'tmpfs':
      if (use.source !== undefined) throw invalid('invalid tmpfs source, source must be empty');
      return { ...base, ...tmpfsParts(use.tmpfs?.size, use.tmpfs?.mode) };
    default:
      return { ...base, ...defined({ Source: use.source }) };
  }
}

/** Returns the service's label for its binds with `x-backup: false`, since a bind has no labels. */
export function collectBackupLabel(uses: readonly VolumeUse[]): Labels {
  const targets = uses.filter(declinesBackup).map(({ target }) => cleanTarget(target));
  return targets.length === 0 ? {} : { [ownLabels.noBackup.name]: targets.sort().join(',') };
}

export function declinesBackup(use: VolumeUse): boolean {
  return String(use['x-backup']) === 'false';
}

function tmpfsParts(size: number | undefined, mode: number | undefined, flags: readonly string[] = []) {
  const options = {
    ...defined({ SizeBytes: size, Mode: mode }),
    ...(flags.length === 0 ? {} : { Options: flags.map((flag) => flag.split('=')) }),
  };
  return Object.keys(options).length > 0 ? { TmpfsOptions: options } : {};
}

/** Converts an entry of `tmpfs`, such as `/run:size=64m,mode=1770,exec`. */
export function convertTmpfs(text: string): Mount {
  const [target = '', optionText = ''] = splitOnce(text, ':');
  const options = optionText.split(',').filter((option) => option !== '');
  const valueOf = (name: string) => options.find((option) => option.startsWith(`${name}=`))?.slice(name.length + 1);
  const [size, mode] = [valueOf('size'), valueOf('mode')];
  const flags = options.filter((option) => !/^(size|mode)=/.test(option));
  const parts = tmpfsParts(
    size === undefined ? undefined : parseBytes(size),
    mode === undefined ? undefined : Number.parseInt(mode, 8),
    flags,
  );
  return { Type: 'tmpfs', Target: target, ...parts };
}

function volumeParts(use: VolumeUse, { stack, file }: ConvertInput): Pick<Mount, 'Source' | 'VolumeOptions'> {
  const own = {
    ...(use.volume?.nocopy === true ? { NoCopy: true } : {}),
    ...defined({ Subpath: use.volume?.subpath }),
  };
  const plain = Object.keys(own).length > 0 ? { VolumeOptions: own } : {};
  if (use.source === undefined || use.source === '') return plain;
  const entry = Object.hasOwn(file.volumes, use.source) ? file.volumes[use.source] : undefined;
  if (entry === undefined) throw invalid(`undefined volume "${use.source}"`);
  const source = scopedName(stack, use.source, entry);
  const marks = {
    ...(entry['x-one-node'] !== undefined && { [oneNodeLabel.name]: String(entry['x-one-node']) }),
    ...(entry['x-backup'] !== undefined && { [volumeBackupLabel.name]: String(entry['x-backup']) }),
  };
  if (entry.external === true)
    return {
      Source: source,
      ...(Object.keys(marks).length > 0 ? { VolumeOptions: { ...own, Labels: marks } } : plain),
    };
  const driver = {
    ...defined({ Name: entry.driver, Options: entry.driver_opts }),
  };
  return {
    Source: source,
    VolumeOptions: {
      ...own,
      Labels: stackLabels(stack, { ...entry.labels, ...marks }),
      ...(Object.keys(driver).length > 0 ? { DriverConfig: driver } : {}),
    },
  };
}

/** Finds the path that a volume's `driver_opts` bind, as it is written. */
export function findBoundDevice({ driver = '', driver_opts: options = {}, external }: VolumeEntry): string | undefined {
  return external !== true && ['', 'local'].includes(driver) ? findBindDevice(options) : undefined;
}
