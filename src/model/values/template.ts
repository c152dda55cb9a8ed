/**
 * The templates that Swarm expands in environment, hostname and mounts, and in secrets and configs.
 * Pure.
 */
import { type ClusterError, invalid } from '../../lib/errors.ts';
import { builtins, truthy } from '../../lib/go-functions.ts';
import { type Expr, type Node, parseTemplate } from '../../lib/go-template.ts';
import type { Labels, Mount } from '../spec.ts';
import { within } from './parse.ts';

export interface TemplateContext {
  readonly Service: { readonly ID: string; readonly Name: string; readonly Labels: Readonly<Record<string, string>> };
  readonly Node: {
    readonly ID: string;
    readonly Hostname: string;
    readonly Platform: { readonly Architecture: string; readonly OS: string };
  };
  readonly Task: { readonly ID: string; readonly Name: string; readonly Slot: string };
  /** In the tags of logs only. */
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

/** Expands `text`; `what` names the field in the error, Docker's `expanding env failed`. */
export function expandTemplate(text: string, context: TemplateContext, what: string): string {
  if (!text.includes('{{')) return text;
  return within(`expanding ${what} failed`, () => renderAll(parseTemplate(text), context));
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

const anything: TemplateContext = {
  Service: { ID: '', Name: '', Labels: {} },
  Node: { ID: '', Hostname: '', Platform: { Architecture: '', OS: '' } },
  Task: { ID: '', Name: '', Slot: '' },
  takesEveryBranch: true,
};

/** Throws where `expandTemplate` would throw on any node. */
export function checkTemplate(text: string, what: string, isContent = false): void {
  const nothing = () => '';
  const functions = { env: nothing, secret: nothing, config: nothing };
  expandTemplate(text, isContent ? { ...anything, functions } : anything, what);
}

function renderAll(nodes: readonly Node[], context: TemplateContext): string {
  return nodes.map((node) => render(node, context)).join('');
}

function render(node: Node, context: TemplateContext): string {
  if (node.kind === 'text') return node.text;
  if (node.kind === 'if') {
    const isTrue = truthy(evaluate(node.expr, context));
    if (context.takesEveryBranch) return renderAll([...node.then, ...node.otherwise], context);
    return renderAll(isTrue ? node.then : node.otherwise, context);
  }
  if (node.kind !== 'print') throw refused(`unsupported template action "${node.kind}"`);
  return within(`{{${node.source}}}`, () => {
    const value = evaluate(node.expr, context);
    if (['string', 'number', 'boolean'].includes(typeof value)) return String(value);
    throw refused('it is not a text');
  });
}

function evaluate(expr: Expr, context: TemplateContext): unknown {
  switch (expr.kind) {
    case 'literal':
      return expr.value;
    case 'dot':
      return context;
    case 'field':
      return fieldOf(evaluate(expr.base, context), expr.name, context);
    case 'call':
      return call(expr, [], context);
    case 'pipe':
      if (expr.right.kind !== 'call') throw refused('non executable command in pipeline');
      return call(expr.right, [evaluate(expr.left, context)], context);
    default:
      throw refused(`unsupported template syntax (${expr.kind})`);
  }
}

/** A missing label expands to nothing; any other unknown field is an error. */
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

/** `piped` comes last, as in Go. */
function call(
  { name, args: own }: Extract<Expr, { kind: 'call' }>,
  piped: readonly unknown[],
  context: TemplateContext,
): unknown {
  const args = [...own.map((arg) => evaluate(arg, context)), ...piped];
  const [first, key] = args;
  if (name === 'index' && args.length === 2 && isLabels(first, context) && typeof key === 'string') {
    return fieldOf(first, key, context);
  }
  const { functions: ofContent, library = functions } = context;
  const isOfContent = ofContent !== undefined && Object.hasOwn(ofContent, name);
  if (isOfContent && args.length === 1 && typeof first === 'string') return ofContent[name as TemplateFunction](first);
  const run = Object.hasOwn(library, name) ? library[name] : undefined;
  if (run === undefined) throw refused(`unsupported template function "${name}"`);
  return run(...args);
}

function refused(reason: string): ClusterError {
  return invalid(reason);
}
