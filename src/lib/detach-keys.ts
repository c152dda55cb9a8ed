/** The keys that leave a program on a terminal without ending it. */
import { invalid } from './errors.ts';
import { quote } from './text.ts';

export const defaultDetachKeys = 'ctrl-p,ctrl-q';

/** Parses keys such as `ctrl-p,ctrl-q` or `ctrl-p,x` into bytes. */
export function parseDetachKeys(text: string): readonly number[] {
  return text.split(',').map((key) => {
    const control = /^ctrl-([a-z@[\\\]^_])$/i.exec(key)?.[1];
    if (control !== undefined) return control.toUpperCase().charCodeAt(0) & 0x1f;
    if (key.length === 1 && key <= '~') return key.charCodeAt(0);
    throw invalid(`unknown character ${quote(key)} in the detach keys: give keys such as ${defaultDetachKeys}`);
  });
}

/** Forwards input. Keys that may begin the detach sequence are buffered. */
export async function* untilDetached(
  input: AsyncIterable<Uint8Array>,
  keys: readonly number[],
  detached: () => void,
): AsyncGenerator<Uint8Array> {
  let matched = 0;
  for await (const chunk of input) {
    const passed: number[] = [];
    for (const byte of chunk) {
      if (matched === keys.length) break;
      if (byte !== keys[matched]) {
        passed.push(...keys.slice(0, matched));
        matched = 0;
      }
      if (byte === keys[matched]) matched += 1;
      else passed.push(byte);
    }
    if (passed.length > 0) yield Buffer.from(passed);
    if (matched === keys.length) return detached();
  }
}
