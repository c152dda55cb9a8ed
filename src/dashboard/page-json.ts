import { isRecord } from '../lib/record.ts';
import { printableText } from '../lib/text.ts';

/**
 * Serialises a value for the page, with all strings made printable. Everything that the page gets
 * goes through here. The page escapes markup by itself, but would obey a Unicode mark in a label or
 * an error that reverses the text after it.
 */
export function pageJson(value: unknown): string {
  return JSON.stringify(value, (_key, item: unknown) => {
    if (typeof item === 'string') return printableText(item);
    if (!isRecord(item) || Object.keys(item).every((key) => printableText(key) === key)) return item;
    return Object.fromEntries(Object.entries(item).map(([key, inner]) => [printableText(key), inner]));
  });
}
