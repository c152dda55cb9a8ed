import { isRecord } from '../lib/record.ts';
import { printableText } from '../lib/text.ts';

/**
 * Everything that the page gets goes through here. It escapes markup by itself, but would obey a
 * mark in a label or an error that reverses the text after it.
 */
export function pageJson(value: unknown): string {
  return JSON.stringify(value, (_key, item: unknown) => {
    if (typeof item === 'string') return printableText(item);
    if (!isRecord(item) || Object.keys(item).every((key) => printableText(key) === key)) return item;
    return Object.fromEntries(Object.entries(item).map(([key, inner]) => [printableText(key), inner]));
  });
}
