import { warningsHeader } from '../model/messages/api-types.ts';

/** The limit on the warnings' text, because clients limit the size of headers. */
const bytesMax = 2_000;

/** Returns the header or trailer for the warnings of an answer whose body has no place for them. */
export function toWarningsHeader(warnings: readonly string[] = []): Record<string, string> {
  const text = Buffer.from(warnings.join('\n')).toString('utf8', 0, bytesMax);
  return text === '' ? {} : { [warningsHeader]: encodeURIComponent(text) };
}
