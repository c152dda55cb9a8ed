/** The words with which advice leads from an anonymous volume to a named one. Pure. */

import type { Mount } from '../../model/spec.ts';

/** Makes a name for the volume that would keep the files at `target`. */
export function suggestVolumeName(service: string, target: string): string {
  return service + target.replace(/[^\w.]+/g, '-');
}

/** Makes the command that copies the files of an anonymous volume into a named one. */
export function formatCopyCommand(anonymous: string, named: string, flags: readonly string[] = []): string {
  return `tscluster volume export ${anonymous} | tscluster volume import ${[...flags, named].join(' ')}`;
}

export function describeSource({ Type, Source }: Pick<Mount, 'Type' | 'Source'>): string {
  if (Type === 'files') return 'uploaded files';
  if (!Source) return Type === 'volume' ? 'an anonymous volume' : `a ${Type}`;
  return Type === 'bind' ? `the node's ${Source}` : `volume "${Source}"`;
}
