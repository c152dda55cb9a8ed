import { ClusterError, invalid } from '../lib/errors.ts';
import type { Type } from '../model/rules/types.ts';

/** Parses the JSON body of a request, and decodes it as `type`. Errors: `invalid`. */
export function decodeBody<T>(body: unknown, type: Type<T>): T {
  const text = Buffer.isBuffer(body) ? body.toString('utf8') : '';
  if (text.trim() === '') throw invalid('got EOF while reading request body');
  return type.decode(parse(text), '');
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text) as unknown;
  } catch (error) {
    // V8's message quotes the text around the mistake, which may be a secret.
    throw new ClusterError('invalid', 'invalid JSON: the request body is not valid JSON', { cause: error });
  }
}
