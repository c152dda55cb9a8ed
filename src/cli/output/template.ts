/** Evaluates `--format` templates over plain data. */
import { messageOf } from '../../lib/errors.ts';
import { dockerFunctions, goText, truthy } from '../../lib/go-functions.ts';
import { type Expr, type Node, parseTemplate } from '../../lib/go-template.ts';
import { isRecord } from '../../lib/record.ts';
import { CliError, exitCodes } from '../failure.ts';

export interface Template {
  render(data: unknown): string;
}

export function compileTemplate(source: string): Template {
  const nodes = parsed(source);
  return {
    render(data) {
      const scope: Scope = { dot: data, root: data, variables: new Map() };
      return renderNodes(nodes, scope);
    },
  };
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
  readonly variables: ReadonlyMap<string, unknown> & Map<string, unknown>;
}

function renderNodes(nodes: readonly Node[], scope: Scope): string {
  return nodes.map((node) => renderNode(node, scope)).join('');
}

function renderNode(node: Node, scope: Scope): string {
  switch (node.kind) {
    case 'text':
      return node.text;
    case 'print':
      return goText(evaluate(node.expr, scope));
    case 'assign':
      scope.variables.set(node.name, evaluate(node.expr, scope));
      return '';
    case 'if':
      return renderNodes(truthy(evaluate(node.expr, scope)) ? node.then : node.otherwise, inner(scope, scope.dot));
    case 'with': {
      const value = evaluate(node.expr, scope);
      return truthy(value)
        ? renderNodes(node.then, inner(scope, value))
        : renderNodes(node.otherwise, inner(scope, scope.dot));
    }
    case 'range':
      return renderRange(node, scope);
  }
}

function renderRange(node: Extract<Node, { kind: 'range' }>, scope: Scope): string {
  const entries = entriesOf(evaluate(node.expr, scope));
  if (entries.length === 0) return renderNodes(node.otherwise, inner(scope, scope.dot));
  return entries
    .map(([key, value]) => {
      const body = inner(scope, value);
      if (node.key !== '') body.variables.set(node.key, key);
      if (node.value !== '') body.variables.set(node.value, value);
      return renderNodes(node.then, body);
    })
    .join('');
}

function inner(scope: Scope, dot: unknown): Scope {
  return { dot, root: scope.root, variables: new Map(scope.variables) };
}

function entriesOf(value: unknown): [unknown, unknown][] {
  if (Array.isArray(value)) return value.map((item, index) => [index, item]);
  if (isRecord(value))
    return Object.keys(value)
      .sort()
      .map((key) => [key, value[key]]);
  if (value === undefined || value === null) return [];
  throw failure(`range can't iterate over ${goText(value)}`);
}

function evaluate(expr: Expr, scope: Scope): unknown {
  switch (expr.kind) {
    case 'literal':
      return expr.value;
    case 'dot':
      return call(scope.dot, []);
    case 'variable':
      if (expr.name === '') return scope.root;
      if (!scope.variables.has(expr.name)) throw failure(`undefined variable "$${expr.name}"`);
      return scope.variables.get(expr.name);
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
      );
    case 'pipe':
      return evaluatePipe(expr, scope);
  }
}

function evaluatePipe(expr: Extract<Expr, { kind: 'pipe' }>, scope: Scope): unknown {
  const input = evaluate(expr.left, scope);
  const { right } = expr;
  if (right.kind !== 'call') throw failure('non executable command in pipeline');
  return callFunction(right.name, [...right.args.map((arg) => evaluate(arg, scope)), input]);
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

function callFunction(name: string, args: unknown[]): unknown {
  const run = Object.hasOwn(dockerFunctions, name) ? dockerFunctions[name] : undefined;
  if (run === undefined) throw parseError(`function "${name}" not defined`);
  try {
    return run(...args);
  } catch (error) {
    throw error instanceof CliError ? error : failure(`error calling ${name}: ${messageOf(error)}`);
  }
}

function parseError(detail: string): CliError {
  return new CliError(`template parsing error: ${detail}`, exitCodes.template);
}

function failure(detail: string): CliError {
  return new CliError(`template: executing "" at ${detail}`);
}
