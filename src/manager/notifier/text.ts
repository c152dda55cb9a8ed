/** The text of a message, safe for a chat. Pure. */
import { Buffer } from 'node:buffer';
import { listed } from '../../lib/listed.ts';
import { ellipsis, minuteText, plural, printable } from '../../lib/text.ts';
import type { Problem, Way } from '../../model/problem.ts';
import { stepText, worstFirst } from '../../model/problem.ts';
import { putOutagesFirst } from '../../model/problem-groups.ts';
import { makeWay } from '../../model/problem-text.ts';
import type { Message } from './decide.ts';

/**
 * The size limit of a message. Discord takes 2,000 characters, Slack and Mattermost more. ntfy
 * takes 4,096 bytes of JSON, in which each quote doubles.
 */
const bytesMax = 1_900;
const lineCharsMax = 400;
const waysMax = 3;

/** Formats a message within the limit. `sender` is the hostname of the manager. */
export function formatMessage(sender: string, { begun, worse, lasting, ended, missed }: Message): string {
  const counts = [
    begun.length > 0 && plural(begun.length, 'new problem'),
    worse.length > 0 && `${plural(worse.length, 'problem')} worse`,
    lasting.length > 0 && `${plural(lasting.length, 'problem')} still there`,
    missed.length > 0 && `${plural(missed.length, 'problem')} missed`,
    ended.length > 0 && `${plural(ended.length, 'problem')} resolved`,
  ];
  const entries = [
    ...putOutagesFirst(worstFirst([...begun, ...worse, ...lasting])).map(formatEntry),
    ...(missed.length === 0 ? [] : [sanitise(`missed while no message arrived: ${listed(missed)}`)]),
    ...ended.map((title) => sanitise(`resolved: ${title}`)),
  ];
  let text = sign(sender, counts.filter(Boolean).join(', ') || 'messages arrive again');
  for (const [at, entry] of entries.entries()) {
    if (Buffer.byteLength(text + entry) > bytesMax)
      return `${text}\nand ${entries.length - at} more: see "tscluster doctor"`;
    text += `\n${entry}`;
  }
  return text;
}

export function sign(sender: string, text: string): string {
  return sanitise(`tscluster on ${sender}: ${text}`);
}

/** Formats one problem. Its cause stays on the first line, which is all that a phone may show. */
function formatEntry({ level, text, remedy, outline, since }: Problem): string {
  const { summary, ways } = outline ?? { summary: text, ways: [{ text: '', steps: remedy }] };
  const shown = ways.length > waysMax ? [...ways.slice(0, waysMax), makeWay('for more', 'tscluster doctor')] : ways;
  const start = since === undefined ? [] : [`since ${minuteText(since)}`];
  return [`${level}: ${summary}`, ...start, ...shown.flatMap(formatWay)].map(sanitise).join('\n');
}

function formatWay({ text, steps, quotesTask }: Way): readonly string[] {
  if (quotesTask === true) return [];
  const commands = steps.map((step) => `  ${stepText(step)}`);
  return text === '' ? commands : [`- ${text}${steps.length > 0 ? ':' : ''}`, ...commands];
}

/**
 * Makes a line harmless in a chat. Slack and Mattermost alert people by `<!channel>`, Discord and
 * Mattermost by `@everyone`, and they hide links in `<…>` or `[…](…)`. The chats differ in their
 * escapes, so those signs are replaced by signs that only look alike.
 */
function sanitise(text: string): string {
  const safe = printable(text).replaceAll('@', '＠').replaceAll('<', '‹').replaceAll('>', '›').replaceAll('](', '] (');
  return ellipsis(safe, lineCharsMax);
}
