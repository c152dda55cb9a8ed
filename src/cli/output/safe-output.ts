import { printableText } from '../../lib/text.ts';
import type { Output } from '../context.ts';

/**
 * For standard error, where messages quote users and containers. It escapes texts. Bytes pass as
 * they are: they are a container's own output, or move the cursor.
 */
export function escaping(output: Output): Output {
  const write = (chunk: string | Uint8Array) => output.write(typeof chunk === 'string' ? printableText(chunk) : chunk);
  // `writeTo` needs the stream's other members, to wait for a slow reader.
  return new Proxy(output, {
    get(target, key) {
      const member: unknown = Reflect.get(target, key);
      return key === 'write' ? write : typeof member === 'function' ? member.bind(target) : member;
    },
  });
}
