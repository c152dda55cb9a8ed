/** Evaluates `--format` templates over plain data. */
import { messageOf } from '../../lib/errors.ts';
import { dockerFunctions, truthy } from '../../lib/go-functions.ts';
import { goText } from '../../lib/go-print.ts';
import { type Expr, type Node, parseTemplate } from '../../lib/go-template.ts';
import { isRecord } from '../../lib/record.ts';
import { CliError, exitCodes } from '../failure.ts';

export interface Template {
  render(data: unknown): string;
  /** Renders a table's headings, which a function that wants a number or a longer text lets be. */
  renderHeader(headings: unknown): string;
}

export function compileTemplate(source: string): Template {
  const nodes = parsed(source);
  const render = (data: unknown, isHeader: boolean): string => {
    const scope: Scope = { dot: data, root: data, isHeader, variables: new Map(), output: [] };
    renderNodes(nodes, scope);
    return scope.output.join('');
  };
  return { render: (data) => render(data, false), renderHeader: (headings) => render(headings, true) };
}

function parsed(source: string): readonly Node[] {
  try {
    return parseTemplate(source);
  } catch (error) {
    throw parseError(messageOf(error));
  }
}

interface Scope {
  readonly dot: unknown;
  readonly root: unknown;
  readonly isHeader: boolean;
  /** An inner scope shares the variables of the outer one, and may hide them with its own. */
  readonly variables: Map<string, { value: unknown }>;
  readonly output: string[];
}

/** What ends a turn of the enclosing `range` early. */
type Jump = 'break' | 'continue' | undefined;

function renderNodes(nodes: readonly Node[], scope: Scope): Jump {
  for (const node of nodes) {
    const jump = renderNode(node, scope);
    if (jump !== undefined) return jump;
  }
  return undefined;
}

function renderNode(node: Node, scope: Scope): Jump {
  switch (node.kind) {
    case 'text':
      scope.output.push(node.text);
      return undefined;
    case 'print':
      scope.output.push(goText(evaluate(node.expr, scope)));
      return undefined;
    case 'assign':
      evaluate(node.expr, scope);
      return undefined;
    case 'break':
    case 'continue':
      return node.kind;
    case 'if':
    case 'with': {
      const block = inner(scope, scope.dot);
      const value = evaluate(node.expr, block);
      if (!truthy(value)) return renderNodes(node.otherwise, block);
      return renderNodes(node.then, node.kind === 'with' ? { ...block, dot: value } : block);
    }
    case 'range':
      return renderRange(node, scope);
  }
}

function renderRange(node: Extract<Node, { kind: 'range' }>, scope: Scope): Jump {
  const entries = entriesOf(evaluate(node.expr, scope));
  if (entries.length === 0) return renderNodes(node.otherwise, inner(scope, scope.dot));
  for (const [key, value] of entries) {
    const body = inner(scope, value);
    if (node.key !== '') body.variables.set(node.key, { value: key });
    if (node.value !== '') body.variables.set(node.value, { value });
    if (renderNodes(node.then, body) === 'break') break;
  }
  return undefined;
}

function inner(scope: Scope, dot: unknown): Scope {
  return { ...scope, dot, variables: new Map(scope.variables) };
}

function findVariable(name: string, { variables }: Scope): { value: unknown } {
  const variable = variables.get(name);
  if (variable === undefined) throw failure(`undefined variable "$${name}"`);
  return variable;
}

function entriesOf(value: unknown): [unknown, unknown][] {
  if (Array.isArray(value)) return value.map((item, index) => [index, item]);
  if (isRecord(value))
    return Object.keys(value)
      .sort()
      .map((key) => [key, value[key]]);
  // `index` gives the empty text for any key of an empty map, whose type it cannot know.
  if (value === undefined || value === null || value === '') return [];
  throw failure(`range can't iterate over ${goText(value)}`);
}

function evaluate(expr: Expr, scope: Scope): unknown {
  switch (expr.kind) {
    case 'literal':
      return expr.value;
    case 'dot':
      return call(scope.dot, []);
    case 'variable':
      return expr.name === '' ? scope.root : findVariable(expr.name, scope).value;
    case 'assign': {
      const value = evaluate(expr.value, scope);
      if (expr.isNew) scope.variables.set(expr.name, { value });
      else findVariable(expr.name, scope).value = value;
      return value;
    }
    case 'field':
      return call(fieldOf(evaluate(expr.base, scope), expr, scope), []);
    case 'method': {
      const target =
        expr.target.kind === 'field'
          ? fieldOf(evaluate(expr.target.base, scope), expr.target, scope)
          : evaluate(expr.target, scope);
      if (typeof target !== 'function') throw failure("can't give argument to non-function");
      return call(
        target,
        expr.args.map((arg) => evaluate(arg, scope)),
      );
    }
    case 'call':
      return callFunction(
        expr.name,
        expr.args.map((arg) => evaluate(arg, scope)),
        scope,
      );
    case 'pipe':
      return evaluatePipe(expr, scope);
  }
}

function evaluatePipe(expr: Extract<Expr, { kind: 'pipe' }>, scope: Scope): unknown {
  const input = evaluate(expr.left, scope);
  const { right } = expr;
  if (right.kind !== 'call') throw failure('non executable command in pipeline');
  return callFunction(right.name, [...right.args.map((arg) => evaluate(arg, scope)), input], scope);
}

function call(value: unknown, args: unknown[]): unknown {
  return typeof value === 'function' ? value(...args) : value;
}

/**
 * Reads a field of `base`. An unknown top-level field is an error, whereas deeper fields are
 * optional.
 */
function fieldOf(base: unknown, expr: Extract<Expr, { kind: 'field' }>, scope: Scope): unknown {
  if (base === undefined || base === null) return undefined;
  if (!isRecord(base)) throw failure(`can't evaluate field ${expr.name} in type ${typeof base}`);
  if (Object.hasOwn(base, expr.name)) return base[expr.name];
  if (base === scope.root) throw failure(`<.${expr.name}>: can't evaluate field ${expr.name}`);
  return undefined;
}

function callFunction(name: string, args: unknown[], { isHeader }: Scope): unknown {
  const run = Object.hasOwn(dockerFunctions, name) ? dockerFunctions[name] : undefined;
  if (run === undefined) throw parseError(`function "${name}" not defined`);
  try {
    return run(...args);
  } catch (error) {
    if (isHeader) return args.findLast((arg) => typeof arg === 'string');
    throw error instanceof CliError ? error : failure(`error calling ${name}: ${messageOf(error)}`);
  }
}

function parseError(detail: string): CliError {
  return new CliError(`template parsing error: ${detail}`, exitCodes.template);
}

function failure(detail: string): CliError {
  return new CliError(`template: executing "" at ${detail}`);
}
