/** Scripts that were saved with the line ends of Windows, and so cannot be started. Pure. */

import { listed } from '../lib/listed.ts';
import type { FilePlan } from './convert.ts';
import type { Notice } from './deploy/notices.ts';

/** Linux reads no more than this of a script to find its interpreter. */
const firstLineBytesMax = 256;

/** Whether the `#!` line ends with a carriage return, which Linux takes for a part of that line. */
export function isWindowsScript(content: Buffer): boolean {
  return /^#![^\n]*\r\n/.test(content.toString('latin1', 0, firstLineBytesMax));
}

/**
 * Describes a script, or the scripts with these `names` in a folder. The text follows the name of
 * the script or folder.
 */
export function describeWindowsScripts(names: readonly string[]): Pick<Notice, 'kind' | 'text'> {
  const where = names.length === 0 ? '' : ` in ${listed(names)}`;
  const text = `has the line ends of Windows (CRLF)${where}. Starting such a script fails with "no such file or directory", because its "#!" line ends with CR. Save it with LF, as "dos2unix" does`;
  return { kind: 'windows-script', text };
}

/** Warns of each config of a stack that is such a script. */
export function warnOfWindowsConfigs(configs: readonly FilePlan[]): readonly Notice[] {
  return configs
    .filter(({ Data = '' }) => isWindowsScript(Buffer.from(Data, 'base64')))
    .map(({ Name }) => {
      const { kind, text } = describeWindowsScripts([]);
      return { kind, text: `config ${Name} ${text}` };
    });
}
