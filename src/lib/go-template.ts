/**
 * Parser for the part of Go's text/template that Docker's users write: in `--format`, in service
 * specs, and in secrets and configs. Unknown syntax is an error, never printed as is. What fields
 * and functions mean is up to the caller.
 */
import { ClusterError } from './errors.ts';

export type Expr =
  | { readonly kind: 'literal'; readonly value: unknown }
  | { readonly kind: 'field'; readonly base: Expr; readonly name: string }
  | { readonly kind: 'dot' }
  | { readonly kind: 'variable'; readonly name: string }
  /** `$name := value` declares a variable, and `$name = value` changes one. */
  | { readonly kind: 'assign'; readonly name: string; readonly isNew: boolean; readonly value: Expr }
  | { readonly kind: 'call'; readonly name: string; readonly args: readonly Expr[] }
  | { readonly kind: 'method'; readonly target: Expr; readonly args: readonly Expr[] }
  /** `left | right`: the value of `left` becomes the last argument of `right`. */
  | { readonly kind: 'pipe'; readonly left: Expr; readonly right: Expr };

export type Node =
  | { readonly kind: 'text'; readonly text: string }
  /** `source`: the action as it is written. */
  | { readonly kind: 'print'; readonly expr: Expr; readonly source: string }
  | { readonly kind: 'assign'; readonly expr: Expr }
  | { readonly kind: 'break' | 'continue' }
  | { readonly kind: 'if'; readonly expr: Expr; readonly then: readonly Node[]; readonly otherwise: readonly Node[] }
  | { readonly kind: 'with'; readonly expr: Expr; readonly then: readonly Node[]; readonly otherwise: readonly Node[] }
  | {
      readonly kind: 'range';
      readonly key: string;
      readonly value: string;
      readonly expr: Expr;
      readonly then: readonly Node[];
      readonly otherwise: readonly Node[];
    };

type Piece = { readonly text: string } | { readonly action: string };

/** Nesting beyond this is refused, so that no input can exhaust the stack. */
const depthMax = 100;

/** The most fields and pipes of one action. Each makes its expression one level deeper. */
const stepsMax = 1_000;

function parseError(detail: string): ClusterError {
  return new ClusterError('invalid', detail);
}

/** Parses a template. Errors: `invalid` for a syntax error. */
export function parseTemplate(source: string): readonly Node[] {
  const pieces = splitPieces(source);
  const cursor = { at: 0 };
  const nodes = parseNodes({ pieces, cursor, depth: 0, isInRange: false });
  if (cursor.at < pieces.length) throw parseError('unexpected {{end}} or {{else}}');
  return nodes;
}

function splitPieces(source: string): Piece[] {
  const pieces: Piece[] = [];
  let rest = source;
  let trimNext = false;
  while (rest !== '') {
    const open = rest.indexOf('{{');
    let text = open < 0 ? rest : rest.slice(0, open);
    if (trimNext) text = text.trimStart();
    trimNext = false;
    if (open < 0) {
      pieces.push({ text });
      break;
    }
    const close = actionEnd(rest, open + 2);
    let action = rest.slice(open + 2, close);
    if (/^-\s/.test(action)) {
      text = text.trimEnd();
      action = action.slice(1);
    }
    if (/\s-$/.test(action)) {
      trimNext = true;
      action = action.slice(0, -1);
    }
    if (text !== '') pieces.push({ text });
    if (!action.trim().startsWith('/*')) pieces.push({ action: action.trim() });
    rest = rest.slice(close + 2);
  }
  return pieces;
}

function actionEnd(source: string, from: number): number {
  commentStart.lastIndex = from;
  if (commentStart.test(source)) return commentEnd(source, commentStart.lastIndex);
  for (let at = from; at < source.length; at++) {
    const char = source[at];
    if (char === '"' || char === '`') {
      at = stringEnd(source, at);
    } else if (source.startsWith('}}', at)) return at;
  }
  throw parseError('unclosed action');
}

const commentStart = /(?:-\s)?\s*\/\*/y;

/** Index of the braces that close a comment, in which quotes and braces mean nothing. */
function commentEnd(source: string, from: number): number {
  const end = source.indexOf('*/', from);
  const close = end < 0 ? -1 : source.indexOf('}}', end);
  if (close < 0) throw parseError('unclosed comment');
  if (!/^(\s+-?)?$/.test(source.slice(end + 2, close))) throw parseError('comment ends before closing delimiter');
  return close;
}

/** Index of the quote that ends the string starting at `from`. */
function stringEnd(source: string, from: number): number {
  const quote = source[from];
  for (let at = from + 1; at < source.length; at++) {
    if (quote === '"' && source[at] === '\n') break;
    if (quote === '"' && source[at] === '\\') at++;
    else if (source[at] === quote) return at;
  }
  throw parseError('unterminated quoted string');
}

interface Cursor {
  at: number;
}

function parseNodes(state: BlockState): Node[] {
  const { pieces, cursor, depth } = state;
  if (depth > depthMax) throw parseError('nested too deeply');
  const nodes: Node[] = [];
  for (;;) {
    const piece = pieces[cursor.at];
    if (piece === undefined) return nodes;
    if ('text' in piece) {
      nodes.push({ kind: 'text', text: piece.text });
      cursor.at++;
      continue;
    }
    const keyword = /^(if|range|with|else|end)\b/.exec(piece.action)?.[1];
    if (keyword === 'else' || keyword === 'end') return nodes;
    cursor.at++;
    if (keyword === undefined) nodes.push(parseAction(piece.action, state));
    else nodes.push(parseBlock(keyword, piece.action.slice(keyword.length).trim(), state));
  }
}

function parseAction(action: string, { isInRange }: BlockState): Node {
  if (action === 'break' || action === 'continue') {
    if (!isInRange) throw parseError(`{{${action}}} outside {{range}}`);
    return { kind: action };
  }
  const expr = parseAssignment(action);
  return expr.kind === 'assign' ? { kind: 'assign', expr } : { kind: 'print', expr, source: action };
}

/** Parses an expression that may give its value to a variable. */
function parseAssignment(text: string): Expr {
  const [, name, sign, value = ''] = /^\$(\w+)\s*(:?=)(.*)$/s.exec(text) ?? [];
  return name === undefined ? parseExpr(text) : { kind: 'assign', name, isNew: sign === ':=', value: parseExpr(value) };
}

interface BlockState {
  readonly pieces: readonly Piece[];
  readonly cursor: Cursor;
  readonly depth: number;
  readonly isInRange: boolean;
}

function parseBlock(keyword: string, head: string, state: BlockState): Node {
  const then = parseNodes({ ...state, depth: state.depth + 1, isInRange: state.isInRange || keyword === 'range' });
  const otherwise = parseElse(state);
  if (keyword === 'range') {
    const names = /^(?:\$(\w+)\s*,\s*)?\$(\w+)\s*:=\s*(.*)$/s.exec(head);
    const expr = parseExpr(names?.[3] ?? head);
    return { kind: 'range', key: names?.[1] ?? '', value: names?.[2] ?? '', expr, then, otherwise };
  }
  return { kind: keyword === 'with' ? 'with' : 'if', expr: parseAssignment(head), then, otherwise };
}

function parseElse(state: BlockState): readonly Node[] {
  const piece = state.pieces[state.cursor.at];
  if (piece === undefined || 'text' in piece) throw parseError('unexpected EOF: {{end}} is missing');
  state.cursor.at++;
  if (piece.action === 'end') return [];
  const chained = /^else\s+(if|with)\b(.*)$/s.exec(piece.action);
  const { depth } = state;
  if (chained !== null)
    return [parseBlock(chained[1] ?? 'if', (chained[2] ?? '').trim(), { ...state, depth: depth + 1 })];
  if (piece.action !== 'else') throw parseError(`unexpected <${piece.action}>`);
  const nodes = parseNodes({ ...state, depth: depth + 1 });
  const end = state.pieces[state.cursor.at++];
  if (end === undefined || 'text' in end || end.action !== 'end') throw parseError('expected {{end}}');
  return nodes;
}

const tokenPattern =
  /\s*(?:("(?:[^"\\]|\\.)*"|`[^`]*`)|(-?\d+(?:\.\d+)?)|(\$\w*)|((?:\.[A-Za-z_]\w*)+)|(\.)|([A-Za-z_]\w*)|([()|]))/y;

interface Token {
  readonly kind: 'string' | 'number' | 'variable' | 'fields' | 'dot' | 'name' | 'punct';
  readonly text: string;
  /** No blank precedes the token, so `$x.Name` is one operand. */
  readonly glued: boolean;
}

const tokenKinds = ['string', 'number', 'variable', 'fields', 'dot', 'name', 'punct'] as const;

function tokenize(text: string): Token[] {
  const tokens: Token[] = [];
  tokenPattern.lastIndex = 0;
  const end = text.trimEnd().length;
  for (let at = 0; at < end; at = tokenPattern.lastIndex) {
    tokenPattern.lastIndex = at;
    const match = tokenPattern.exec(text);
    const group = match === null ? -1 : match.slice(1).findIndex((value) => value !== undefined);
    const kind = tokenKinds[group];
    if (match === null || kind === undefined) throw parseError(`unexpected "${text.slice(at).trim()}" in {{${text}}}`);
    tokens.push({ kind, text: match[group + 1] ?? '', glued: !/^\s/.test(match[0]) && at > 0 });
  }
  return tokens;
}

function parseExpr(text: string): Expr {
  const tokens = tokenize(text);
  if (tokens.reduce((sum, token) => sum + countSteps(token), 0) > stepsMax)
    throw parseError(`an action has more than ${stepsMax} fields and pipes`);
  const cursor = { at: 0 };
  const expr = parsePipe(tokens, cursor, 0);
  if (cursor.at < tokens.length) throw parseError(`unexpected "${tokens[cursor.at]?.text}" in {{${text}}}`);
  return expr;
}

function countSteps({ kind, text }: Token): number {
  if (kind === 'fields') return text.split('.').length - 1;
  return text === '|' ? 1 : 0;
}

function parsePipe(tokens: readonly Token[], cursor: Cursor, depth: number): Expr {
  if (depth > depthMax) throw parseError('nested too deeply');
  let left = parseCommand(tokens, cursor, depth);
  while (tokens[cursor.at]?.text === '|' && tokens[cursor.at]?.kind === 'punct') {
    cursor.at++;
    left = { kind: 'pipe', left, right: parseCommand(tokens, cursor, depth) };
  }
  return left;
}

function parseCommand(tokens: readonly Token[], cursor: Cursor, depth: number): Expr {
  const first = tokens[cursor.at];
  if (first === undefined) throw parseError('missing value for command');
  const isName = first.kind === 'name' && !['true', 'false', 'nil'].includes(first.text);
  if (isName) cursor.at++;
  const head = isName ? undefined : parseOperand(tokens, cursor, depth);
  const args: Expr[] = [];
  while (cursor.at < tokens.length && tokens[cursor.at]?.text !== '|' && tokens[cursor.at]?.text !== ')') {
    args.push(parseOperand(tokens, cursor, depth));
  }
  if (head === undefined) return { kind: 'call', name: first.text, args };
  return args.length === 0 ? head : { kind: 'method', target: head, args };
}

function parseOperand(tokens: readonly Token[], cursor: Cursor, depth: number): Expr {
  let expr = parsePrimary(tokens, cursor, depth);
  for (let next = tokens[cursor.at]; next?.kind === 'fields' && next.glued; next = tokens[cursor.at]) {
    expr = fieldChain(expr, next.text);
    cursor.at++;
  }
  return expr;
}

function parsePrimary(tokens: readonly Token[], cursor: Cursor, depth: number): Expr {
  const token = tokens[cursor.at++];
  switch (token?.kind) {
    case 'string':
      return { kind: 'literal', value: unquote(token.text) };
    case 'number':
      if (/^-?0\d+$/.test(token.text)) throw parseError(`octal numbers such as ${token.text} are not supported`);
      return { kind: 'literal', value: Number(token.text) };
    case 'variable':
      return { kind: 'variable', name: token.text.slice(1) };
    case 'fields':
      return fieldChain({ kind: 'dot' }, token.text);
    case 'dot':
      return { kind: 'dot' };
    case 'name':
      if (token.text === 'true' || token.text === 'false') return { kind: 'literal', value: token.text === 'true' };
      if (token.text === 'nil') return { kind: 'literal', value: undefined };
      return { kind: 'call', name: token.text, args: [] };
    case 'punct':
      if (token.text === '(') {
        const inner = parsePipe(tokens, cursor, depth + 1);
        if (tokens[cursor.at++]?.text !== ')') throw parseError('unclosed left paren');
        return inner;
      }
      throw parseError(`unexpected "${token.text}"`);
    default:
      throw parseError('missing value for command');
  }
}

function fieldChain(base: Expr, text: string): Expr {
  return text
    .split('.')
    .slice(1)
    .reduce<Expr>((expr, name) => ({ kind: 'field', base: expr, name }), base);
}

function unquote(text: string): string {
  if (text.startsWith('`')) return text.slice(1, -1);
  return text.slice(1, -1).replace(escapePattern, (_, hex?: string, octal?: string, letter?: string) => {
    if (hex !== undefined) return String.fromCodePoint(Number.parseInt(hex.slice(1), 16));
    if (octal !== undefined) return String.fromCodePoint(Number.parseInt(octal, 8));
    const char = escapes.get(letter ?? '');
    if (char === undefined) throw parseError(`invalid or unsupported escape in the string ${text}`);
    return char;
  });
}

/** Go's escapes, except for single bytes beyond ASCII, which are no text. */
const escapePattern = /\\(?:(x[0-7][\da-fA-F]|u[\da-fA-F]{4}|U000[\da-fA-F]{5})|([01][0-7]{2})|(.))/gs;
const escapes = new Map(
  Object.entries({ a: '\x07', b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v', '\\': '\\', '"': '"' }),
);
