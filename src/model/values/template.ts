/**
 * The templates that Swarm expands in environment, hostname and mounts, and in secrets and configs.
 * Pure.
 */
import { type ClusterError, invalid } from '../../lib/errors.ts';
import { builtins, truthy } from '../../lib/go-functions.ts';
import { goText, verbPattern, widthMax } from '../../lib/go-print.ts';
import { type Expr, type Node, parseTemplate } from '../../lib/go-template.ts';
import type { Labels, Mount, TaskSpec } from '../spec.ts';
import { within } from './parse.ts';
import { TemplateBudget, templateCharsMax } from './template-budget.ts';

export interface TemplateContext {
  readonly Service: { readonly ID: string; readonly Name: string; readonly Labels: Readonly<Record<string, string>> };
  readonly Node: {
    readonly ID: string;
    readonly Hostname: string;
    readonly Platform: { readonly Architecture: string; readonly OS: string };
  };
  readonly Task: { readonly ID: string; readonly Name: string; readonly Slot: string };
  /** Available only in the tag templates of logs. */
  readonly ContainerLabels?: Labels;
  /**
   * Implements `{{env "NAME"}}`, `{{secret "FILE"}}` and `{{config "FILE"}}`. Only available in the
   * content of secrets and configs.
   */
  readonly functions?: Readonly<Record<TemplateFunction, (name: string) => string>>;
  /** Replaces the functions of Swarm's templates. */
  readonly library?: typeof builtins;
  /** Expands all branches, to check a template: only the node knows which one a task takes. */
  readonly takesEveryBranch?: true;
}

export type TemplateFunction = 'env' | 'secret' | 'config';

/**
 * Expands `text`. `what` names the field in the error, as in Docker's `expanding env failed`. A
 * caller with many texts passes the same budget for all.
 */
export function expandTemplate(
  text: string,
  context: TemplateContext,
  what: string,
  shared = new TemplateBudget(),
): string {
  if (!text.includes('{{')) return text;
  const budget = what === 'hostname' || what === 'mounts' ? new TemplateBudget(templateCharsMax.name, shared) : shared;
  return within(`expanding ${what} failed`, () => renderAll(parseTemplate(text), context, budget));
}

/** Returns the template that expands to exactly this text. */
export function escapeTemplate(text: string): string {
  return text.replaceAll('{{', '{{"{{"}}');
}

/** Expands every text of a mount that Swarm expands, also in labels and options of its volume. */
export function expandMount(mount: Mount, expand: (text: string) => string): Mount {
  const { Source: source, Target: target, VolumeOptions: volume } = mount;
  const texts = (given: Labels) =>
    Object.fromEntries(Object.entries(given).map(([key, text]) => [key, expand(text)] as const));
  const { Labels: labels, DriverConfig: driver } = volume ?? {};
  const options = {
    ...volume,
    ...(labels && { Labels: texts(labels) }),
    ...(driver?.Options && { DriverConfig: { ...driver, Options: texts(driver.Options) } }),
  };
  return {
    ...mount,
    Target: expand(target),
    ...(source && { Source: expand(source) }),
    ...(volume && { VolumeOptions: options }),
  };
}

/** Stands for any task, to check a template. Only the slot is a number. */
export const anyTask: TemplateContext = {
  Service: { ID: 'x', Name: 'x', Labels: {} },
  Node: { ID: 'x', Hostname: 'x', Platform: { Architecture: 'x', OS: 'x' } },
  Task: { ID: 'x', Name: 'x', Slot: '1' },
  takesEveryBranch: true,
};

const anyContent: TemplateContext = { ...anyTask, functions: { env: () => '', secret: () => '', config: () => '' } };

/** Throws where `expandTemplate` would throw on any node. */
export function checkTemplate(text: string, what: string, isContent = false): void {
  expandTemplate(text, isContent ? anyContent : anyTask, what);
}

/**
 * Refuses specs and `contents` of secrets and configs whose templates exceed one budget together.
 * This check comes before the checks of single texts, which find all other faults.
 */
export function checkTemplateSizes(
  specs: readonly { readonly Name?: string; readonly Labels?: Labels; readonly TaskTemplate: TaskSpec }[],
  contents: readonly string[] = [],
): void {
  const budget = new TemplateBudget();
  const expand = (text: string, context: TemplateContext, what: string) => {
    try {
      return expandTemplate(text, context, what, budget);
    } catch (error) {
      if (budget.isExceeded) throw error;
      return text;
    }
  };
  for (const { Name = '', Labels = {}, TaskTemplate } of specs) {
    const { Env = [], Hostname = '', Mounts = [] } = TaskTemplate.ContainerSpec;
    const context = { ...anyTask, Service: { ID: '', Name, Labels } };
    expand(Hostname, context, 'hostname');
    for (const variable of Env) expand(variable, context, 'env');
    for (const mount of Mounts) expandMount(mount, (text) => expand(text, context, 'mounts'));
  }
  for (const content of contents) expand(content, anyContent, 'a secret or config');
}

function renderAll(nodes: readonly Node[], context: TemplateContext, budget: TemplateBudget): string {
  return nodes.map((node) => render(node, context, budget)).join('');
}

/**
 * The most characters of a template that an error quotes. A long error is cut at its end, and would
 * lose the reason.
 */
const shownCharsMax = 100;

function render(node: Node, context: TemplateContext, budget: TemplateBudget): string {
  if (node.kind === 'text') return node.text;
  if (node.kind === 'if') {
    const isTrue = truthy(read(node.expr, context, budget));
    if (context.takesEveryBranch) return renderAll([...node.then, ...node.otherwise], context, budget);
    return renderAll(isTrue ? node.then : node.otherwise, context, budget);
  }
  if (node.kind !== 'print') throw refused(`unsupported template action "${node.kind}"`);
  const shown = node.source.length > shownCharsMax ? `${node.source.slice(0, shownCharsMax)}…` : node.source;
  return within(`{{${shown}}}`, () => {
    const value = read(node.expr, context, budget);
    if (['string', 'number', 'boolean'].includes(typeof value)) return String(value);
    throw refused('it is not a text');
  });
}

/** Evaluates an expression, and counts the length of its value against the budget. */
function read(expr: Expr, context: TemplateContext, budget: TemplateBudget): unknown {
  const value = evaluate(expr, context, budget);
  if (expr.kind !== 'literal') budget.spend(goText(value).length);
  return value;
}

function evaluate(expr: Expr, context: TemplateContext, budget: TemplateBudget): unknown {
  switch (expr.kind) {
    case 'literal':
      return expr.value;
    case 'dot':
      return context;
    case 'field':
      return fieldOf(evaluate(expr.base, context, budget), expr.name, context);
    case 'call':
      return call(expr, [], context, budget);
    case 'pipe':
      if (expr.right.kind !== 'call') throw refused('non executable command in pipeline');
      return call(expr.right, [expr.left], context, budget);
    default:
      throw refused(`unsupported template syntax (${expr.kind})`);
  }
}

/**
 * Reads a field in a template. A missing label expands to nothing; any other unknown field is an
 * error.
 */
function fieldOf(base: unknown, name: string, context: TemplateContext): unknown {
  if (typeof base === 'object' && base !== null && Object.hasOwn(base, name)) return base[name as keyof typeof base];
  if (isLabels(base, context)) return '';
  throw refused(`can't evaluate field ${name}`);
}

function isLabels(value: unknown, { Service, ContainerLabels }: TemplateContext): boolean {
  return value !== undefined && (value === Service.Labels || value === ContainerLabels);
}

/** Go's own functions, and the one that Swarm adds. */
const functions: typeof builtins = {
  ...builtins,
  join: (separator, ...parts) => parts.map(String).join(String(separator)),
};

/** Calls a function of a template. The `piped` arguments come last, as in Go. */
function call(
  { name, args: own }: Extract<Expr, { kind: 'call' }>,
  piped: readonly Expr[],
  context: TemplateContext,
  budget: TemplateBudget,
): unknown {
  // Looking up one label does not count all labels against the budget.
  const args = [...own, ...piped].map((arg, at) =>
    name === 'index' && at === 0 && arg.kind === 'field' ? evaluate(arg, context, budget) : read(arg, context, budget),
  );
  const [first, key] = args;
  if (name === 'index' && args.length === 2 && isLabels(first, context) && typeof key === 'string') {
    return fieldOf(first, key, context);
  }
  const { functions: ofContent, library = functions } = context;
  const isOfContent = ofContent !== undefined && Object.hasOwn(ofContent, name);
  if (isOfContent && args.length === 1 && typeof first === 'string') return ofContent[name as TemplateFunction](first);
  const run = Object.hasOwn(library, name) ? library[name] : undefined;
  if (run === undefined) throw refused(`unsupported template function "${name}"`);
  // `join` and `printf` multiply their input, so the budget is charged before they allocate.
  if (run === functions['join']) budget.spend(String(first).length * args.length);
  if (name === 'printf')
    for (const [, , width, precision = ''] of goText(first).matchAll(verbPattern))
      budget.spend(Math.min(Math.max(Number(width), Number(precision)), widthMax));
  // A check has no real values, so it cannot know whether a text is long enough.
  return name === 'slice' && context.takesEveryBranch ? first : run(...args);
}

function refused(reason: string): ClusterError {
  return invalid(reason);
}
