/** Parses the YAML that users give, in linear time and to a limited depth. */
import { Composer, type CST, Lexer, LineCounter, Parser, type SchemaOptions } from 'yaml';
import { type ClusterError, invalid } from './errors.ts';

export const depthMax = 100;
export const tooDeep = `it may be nested at most ${depthMax} levels deep`;

/**
 * Parses the first document as plain data. If a key is repeated, the last one counts. Errors:
 * `invalid`.
 */
export function yamlData(text: string): unknown {
  const { documents, lines } = composeYaml(text);
  const problem = documents[0]?.errors[0];
  if (problem !== undefined) throw invalid(wrongAt(lines, problem.pos[0], problem.message).message + likelyCause(text));
  return documents[0]?.toJS();
}

export function composeYaml(text: string, options: SchemaOptions = {}) {
  const lines = new LineCounter();
  // The library's search for repeated keys takes quadratic time.
  const composer = new Composer({ ...options, uniqueKeys: false });
  return { documents: [...composer.compose(tokensOf(text, lines))], lines, text };
}

/** Yields the tokens of the text, and throws at the limit of depth, before anything recurses. */
function* tokensOf(text: string, lines: LineCounter): Generator<CST.Token> {
  const parser = new Parser(lines.addNewLine);
  lines.addNewLine(0);
  let errors = 0;
  for (const lexeme of new Lexer().lex(text)) {
    for (const token of parser.next(lexeme)) {
      // Only the first error is shown, and each takes a kilobyte.
      if (token.type === 'error' && ++errors > 1) continue;
      yield token;
    }
    // The stack also holds the document and a scalar.
    if (parser.stack.length > depthMax + 2) throw wrongAt(lines, parser.offset, tooDeep);
  }
  yield* parser.end();
}

export function wrongAt(lines: LineCounter, offset: number, problem: string, advice = ''): ClusterError {
  const { line, col } = lines.linePos(offset);
  return invalid(`invalid YAML: ${problem} at line ${line}, column ${col}${advice === '' ? '' : `: ${advice}`}`);
}

/** What comes along when a file is copied from a web page or a chat. */
const pasted: readonly (readonly [RegExp, string])[] = [
  [/^```/m, 'has a Markdown fence: remove it'],
  [
    /^(?:[ -]*|[ \w.-]+:)[\u00a0\u2000-\u200b\u202f\u3000\ufeff]/m,
    'has a no-break or other special space: use plain spaces',
  ],
  [/[{,] *x-schedule: +(@|\*[ /])/, 'has a schedule that YAML misreads: put it in quotes'],
];

/**
 * Returns a hint at a pasted mark in the text, to append to an error, or ''. Such a mark confuses
 * the parser, which then complains of something else.
 */
export function likelyCause(text: string): string {
  for (const [pattern, advice] of pasted) {
    const found = pattern.exec(text);
    if (found !== null) return ` (line ${text.slice(0, found.index).split('\n').length} ${advice})`;
  }
  return '';
}
