import { stringify } from 'yaml';
import type { StackFile } from './document.ts';
import { changeTexts } from './interpolate.ts';

interface RenderOptions {
  readonly interpolated: boolean;
  /** The stack's name, if it has one. */
  readonly name?: string | undefined;
}

/**
 * Writes the merged file, for `stack config`. `stack deploy` can read the result on any machine.
 */
export function renderStack(file: StackFile, { interpolated, name }: RenderOptions): string {
  const sorted = <T>(entries: Readonly<Record<string, T>>) =>
    Object.fromEntries(Object.entries(entries).sort(([a], [b]) => (a < b ? -1 : 1)));
  const sections = {
    services: sorted(file.services),
    networks: sorted(file.networks),
    volumes: sorted(file.volumes),
    secrets: sorted(file.secrets),
    configs: sorted(file.configs),
  };
  const remaining = Object.entries(sections).filter(([, entries]) => Object.keys(entries).length > 0);
  const document = { version: '3.13', name, ...Object.fromEntries(remaining) };
  // All variables are replaced, so every `$` is literal.
  const escaped = interpolated ? changeTexts(document, [], (text) => text.replaceAll('$', '$$$$')) : document;
  // Docker and Compose read YAML 1.1, in which `2024-01-05` and `1_000` are no texts.
  return stringify(escaped, { compat: 'yaml-1.1', lineWidth: 0, aliasDuplicateObjects: false });
}
