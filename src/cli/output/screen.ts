/** What a terminal adds to plain output: a width and colours. Pipes have neither. */

import { printable } from '../../lib/text.ts';
import type { Output, World } from '../context.ts';

const colours = { critical: 31, warning: 33, advice: 36 } as const;

/**
 * Returns the terminal's width, or undefined for a pipe or a terminal that does not tell its width.
 */
export function getWidth({ isTTY, columns = 0 }: Output): number | undefined {
  return isTTY === true && columns > 0 ? columns : undefined;
}

export function hasColour({ isTTY }: Output, env: World['env']): boolean {
  return isTTY === true && !env['NO_COLOR'] && (env['TERM'] || 'dumb') !== 'dumb';
}

/** Gives the text the colour of a level. The text must be printable already. */
export function paint(text: string, level: keyof typeof colours): string {
  return `\u001b[1;${colours[level]}m${text}\u001b[0m`;
}

export function countChars(text: string): number {
  return [...text].length;
}

const wideChars = /[\p{Script=Han}\p{Script=Hangul}\p{Emoji_Presentation}\u3000-\u30ff\uff01-\uff60]/gu;

/** Counts the columns that a terminal gives a text. East Asian characters and emoji take two. */
export function countColumns(text: string): number {
  return countChars(text) + (text.match(wideChars)?.length ?? 0);
}

/** Cuts a text to `width` columns, and marks the cut. */
export function cutToColumns(text: string, width: number): string {
  if (countColumns(text) <= width) return text;
  let left = width - 1;
  return `${[...text].filter((char) => (left -= countColumns(char)) >= 0).join('')}…`;
}

/** Makes a text printable, and breaks it into lines between its words. */
export function wrapText(text: string, width: number): readonly string[] {
  return wrapWords(printable(text).match(/\S+/g) ?? [], width);
}

/** Fills lines with whole words. A word that is longer than `width` gets a line of its own. */
export function wrapWords(words: readonly string[], width: number): readonly string[] {
  const lines: string[] = [];
  for (const word of words) {
    const joined = `${lines.at(-1)} ${word}`;
    if (lines.length > 0 && countChars(joined) <= width) lines[lines.length - 1] = joined;
    else lines.push(word);
  }
  return lines;
}
