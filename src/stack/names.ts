/** The input of conversion, and the names and labels of a stack's objects. */
import { stackLabel } from '../model/services/labels.ts';
import type { NetworkEntry, Pairs, StackFile } from './file/document.ts';

export { imageLabel } from '../model/services/labels.ts';

export interface ConvertInput {
  readonly stack: string;
  readonly file: StackFile;
  /** The contents of the files of secrets and configs, by absolute path. */
  readonly contents: ReadonlyMap<string, Uint8Array>;
}

/** Returns the name of a stack's object: `<stack>_<key>`, or the name that the file gives. */
export function scopedName(
  stack: string,
  key: string,
  entry: { readonly name?: string; readonly external?: boolean } | undefined,
): string {
  return entry?.name ?? (entry?.external === true ? key : `${stack}_${key}`);
}

/**
 * Returns the name of a service or a network, with dashes in place of dots. Compose allows dots in
 * these names, and the cluster does not.
 */
export function dnsName(stack: string, key: string, entry?: NetworkEntry): string {
  const dashed = (name: string) => name.replaceAll('.', '-');
  return entry?.name === undefined ? scopedName(stack, dashed(key), entry) : dashed(entry.name);
}

export function stackLabels(stack: string, labels: Pairs | undefined): Pairs {
  return { ...labels, [stackLabel]: stack };
}

/** Normalizes the target of a mount, since `/data/` and `/data` are one place in a container. */
export function cleanTarget(target: string): string {
  const names: string[] = [];
  for (const name of target.split('/')) {
    if (name === '..') names.pop();
    else if (name !== '' && name !== '.') names.push(name);
  }
  return `/${names.join('/')}`;
}
