/**
 * Placement constraints: `key == value`, `key != value`, as Swarm reads them (docs.docker.com,
 * service create --constraint).
 */

import { invalid } from '../../lib/errors.ts';
import { listed } from '../../lib/listed.ts';
import type { Node } from '../objects.ts';
import type { Placement } from '../spec.ts';
import { contains, parseBlock } from './ip.ts';
import { canonicalArchitecture } from './platform.ts';

export interface Constraint {
  readonly key: string;
  readonly operator: '==' | '!=';
  readonly value: string;
}

/** The facts of a node that constraints read. A client knows these facts too. */
export interface NodeFacts extends Pick<Node, 'id' | 'role' | 'spec'> {
  readonly status: { readonly addr: string };
  readonly description?: {
    readonly hostname: string;
    readonly platform: { readonly os: string; readonly architecture: string };
    readonly engine: { readonly labels: Readonly<Record<string, string>> };
  };
}

const keyPattern = /^[a-zA-Z_][a-zA-Z0-9_.-]+$/;
const valuePattern = /^[a-zA-Z0-9:_\s.*()?+[\]\\^$|/-]+$/;

/** Parses one constraint. Throws `invalid` with Docker's message. */
export function parseConstraint(expression: string): Constraint {
  const operator = (['==', '!='] as const).find((candidate) => expression.includes(candidate));
  const refused = (reason: string) => invalid(`${reason}: ${JSON.stringify(expression)}`);
  if (operator === undefined) throw refused('constraint expected one operator from ==, !=');
  const at = expression.indexOf(operator);
  const key = expression.slice(0, at).trim();
  const value = expression.slice(at + operator.length).trim();
  if (!keyPattern.test(key)) throw refused(`key '${key}' is invalid`);
  if (!valuePattern.test(value)) throw refused(`value '${value}' is invalid`);
  return { key, operator, value };
}

/**
 * True when every constraint on the node itself holds. An unknown key or a malformed address
 * matches no node.
 */
export function nodeMatches(constraints: readonly Constraint[], node: NodeFacts): boolean {
  return constraints.every((constraint) => compiled(constraint)(node));
}

type Matcher = (node: NodeFacts) => boolean;
/** Keyed by array identity, which is safe because specs are immutable. */
const matchers = new WeakMap<readonly string[], Matcher>();

/** Compiles the constraints of a stored spec once. See `readConstraints`. */
export function matcherOf(expressions: readonly string[]): Matcher {
  const known = matchers.get(expressions);
  if (known !== undefined) return known;
  const all = readConstraints(expressions).map(compiled);
  const matcher: Matcher = (node) => {
    for (const matches of all) if (!matches(node)) return false;
    return true;
  };
  if (Object.isFrozen(expressions)) matchers.set(expressions, matcher);
  return matcher;
}

/** Matches a node against a stored spec's constraints. An unparsable one matches no node. */
export function constraintsMatch(expressions: readonly string[] | undefined, node: NodeFacts): boolean {
  return expressions === undefined || expressions.length === 0 || matcherOf(expressions)(node);
}

/** Lists the constraints that none of the nodes meets. */
export function listUnmetConstraints(placement: Placement | undefined, nodes: readonly NodeFacts[]): readonly string[] {
  return (placement?.Constraints ?? []).filter((expression) => !nodes.some(matcherOf([expression])));
}

/**
 * Quotes a constraint as one word for a shell. Nothing needs escaping, because `parseConstraint`
 * admits no quote.
 */
export function quoteConstraint(expression: string): string {
  return `'${expression}'`;
}

/** `constraint 'A'`, or `constraints 'A' and 'B'`. */
export function nameConstraints(expressions: readonly string[]): string {
  return `constraint${expressions.length > 1 ? 's' : ''} ${listed(expressions.map(quoteConstraint))}`;
}

/** Like `parseConstraints`, but an unparsable expression matches no node instead of throwing. */
export function readConstraints(expressions: readonly string[]): readonly Constraint[] {
  return expressions.map((expression) => {
    try {
      return parseConstraint(expression);
    } catch {
      return { key: '', operator: '==', value: expression };
    }
  });
}

const servicesKey = 'node.services';

/** The constraints on a node's other tasks. `tasks/neighbours.ts` decides them. */
export function serviceConstraints(placement: Placement | undefined): readonly Constraint[] {
  const texts = (placement?.Constraints ?? []).filter((text) => text.toLowerCase().includes(servicesKey));
  return readConstraints(texts).filter(({ key }) => key.toLowerCase() === servicesKey);
}

function compiled(constraint: Constraint): Matcher {
  const key = constraint.key.toLowerCase();
  if (key === servicesKey) return () => true;
  if (key === 'node.ip') return (node) => addressMatches(constraint, node.status.addr);
  const actualOf = attribute(key, constraint.key);
  if (actualOf === undefined) return () => false;
  const wanted =
    key === 'node.platform.arch' ? canonicalArchitecture(constraint.value) : constraint.value.toLowerCase();
  const wantsEqual = constraint.operator === '==';
  return (node) => {
    const actual = actualOf(node);
    return (actual === wanted || actual.toLowerCase() === wanted) === wantsEqual;
  };
}

/** The node's value for the constraint's key; undefined for an unknown key. */
export function nodeValue({ key }: Constraint, node: NodeFacts): string | undefined {
  const lower = key.toLowerCase();
  return lower === 'node.ip' ? node.status.addr : attribute(lower, key)?.(node);
}

const nodeLabels = 'node.labels.';
const engineLabels = 'engine.labels.';

/** Returns the name of the node label that the constraint reads, or undefined for another key. */
export function getLabelName({ key }: Constraint): string | undefined {
  return key.toLowerCase().startsWith(nodeLabels) ? key.slice(nodeLabels.length) : undefined;
}

/**
 * Returns the function that reads a key's value from a node, or undefined for an unknown key.
 * `exact` is the key in its original case, which matters for a label's name.
 */
function attribute(key: string, exact: string): ((node: NodeFacts) => string) | undefined {
  switch (key) {
    case 'node.id':
      return (node) => node.id;
    case 'node.hostname':
      return (node) => node.description?.hostname ?? '';
    case 'node.role':
      return (node) => node.role;
    case 'node.platform.os':
      return (node) => node.description?.platform.os ?? '';
    case 'node.platform.arch':
      return (node) => canonicalArchitecture(node.description?.platform.architecture ?? '');
    default:
      return label(key, exact);
  }
}

function label(key: string, exact: string): ((node: NodeFacts) => string) | undefined {
  if (key.startsWith(nodeLabels)) {
    const name = exact.slice(nodeLabels.length);
    return (node) => own(node.spec.Labels, name);
  }
  if (key.startsWith(engineLabels)) {
    const name = exact.slice(engineLabels.length);
    return (node) => own(node.description?.engine.labels, name);
  }
  return undefined;
}

function own(labels: Readonly<Record<string, string>> | undefined, name: string): string {
  return labels !== undefined && Object.hasOwn(labels, name) ? (labels[name] ?? '') : '';
}

/**
 * Returns the spread descriptors, outermost first. Like Swarm, ignores all but labels, since tasks
 * always spread over nodes.
 */
export function spreadLevels(placement: Placement | undefined): readonly string[] {
  return (placement?.Preferences ?? [])
    .map(({ Spread }) => Spread?.SpreadDescriptor ?? '')
    .filter((descriptor) => label(descriptor.toLowerCase(), descriptor) !== undefined);
}

/**
 * Returns the value that a spread descriptor has on a node, or undefined if the descriptor names no
 * label. A node without the label has the value ''.
 */
export function spreadValue(descriptor: string, node: NodeFacts): string | undefined {
  return label(descriptor.toLowerCase(), descriptor)?.(node);
}

function addressMatches({ value, operator }: Constraint, addr: string): boolean {
  const block = parseBlock(value.includes('/') ? value : `${value}/${value.includes(':') ? 128 : 32}`);
  return block !== undefined && contains(block, addr) === (operator === '==');
}

/**
 * Whether the constraints may name one particular node. A role or a platform does not, and a label
 * may.
 */
export function isTiedToNode(constraints: readonly string[] = []): boolean {
  return constraints.some((text) => /^\s*(node\.(id|hostname|ip)\s*==|(node|engine)\.labels\.[^=!]*==)/i.test(text));
}

/** Whether no node can meet both placements, whatever labels it gets. */
export function contradict(one: Placement | undefined, other: Placement | undefined): boolean {
  const read = (placement: Placement | undefined) =>
    readConstraints(placement?.Constraints ?? []).filter(({ key }) => !/^node\.(services|ip)$/i.test(key));
  return read(one).some((ours) =>
    read(other).some(({ key, operator, value }) => {
      if (key !== ours.key) return false;
      const isSame = value.toLowerCase() === ours.value.toLowerCase();
      return operator === ours.operator ? operator === '==' && !isSame : isSame;
    }),
  );
}
