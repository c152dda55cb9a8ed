import { printableText } from '../../lib/text.ts';
import type { Output, World } from '../context.ts';
import { hasColour, paint } from './screen.ts';

const warningLabel = /^(?:WARNING|Warning|WILL FAIL \(\d+ of \d+\)):/;

/**
 * Wraps standard error, where messages quote users and containers, so that texts are escaped. Bytes
 * pass as they are: they are a container's own output, or move the cursor. On a terminal, the label
 * that begins a warning gets its colour here, after the escaping.
 */
export function escaping(output: Output, env: World['env']): Output {
  const mark = (label: string) => (hasColour(output, env) ? paint(label, 'warning') : label);
  const write = (chunk: string | Uint8Array) =>
    output.write(typeof chunk === 'string' ? printableText(chunk).replace(warningLabel, mark) : chunk);
  // `writeTo` needs the stream's other members, to wait for a slow reader.
  return new Proxy(output, {
    get(target, key) {
      const member: unknown = Reflect.get(target, key);
      return key === 'write' ? write : typeof member === 'function' ? member.bind(target) : member;
    },
  });
}
