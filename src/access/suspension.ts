/** Says that a limited access is suspended, why, and how to lift that. Pure. */
import { ClusterError } from '../lib/errors.ts';
import type { LimitedAccess } from '../model/access.ts';
import type { Labels, ServiceSpec } from '../model/spec.ts';
import type { ClusterView } from '../model/view.ts';
import { type Cause, listCauses, listLimited, listSettingsCauses, listSpecCauses } from './causes.ts';
import { type Caller, findRemedy, formatRemedy, type Remedy } from './remedies.ts';

const causesShownMax = 5;

/** Checks that the access is not suspended. Errors: `permission_denied`. */
export function checkNotSuspended(view: ClusterView, access: LimitedAccess, now: number): void {
  const [why] = explainSuspension(view, access, now);
  if (why !== undefined) throw new ClusterError('permission_denied', why);
}

/**
 * Returns a list with one text that explains why the access is suspended, or an empty list if it is
 * not.
 */
export function explainSuspension(view: ClusterView, access: LimitedAccess, now: number): readonly string[] {
  return describeCauses({ view, access, now }, listCauses(view, access.limit, now));
}

/** Warns a user with full access of the limited accesses that this spec suspends. */
export function warnOfSuspendingSpec(view: ClusterView, spec: ServiceSpec, now: number): readonly string[] {
  return listLimited(view, now).flatMap((access) =>
    describeCauses({ view, access, now }, listSpecCauses(view, access.limit, spec)),
  );
}

/**
 * Warns a user with full access of the limited accesses that these labels of the cluster suspend.
 */
export function warnOfSuspendingSettings(view: ClusterView, labels: Labels, now: number): readonly string[] {
  return listLimited(view, now).flatMap((access) =>
    describeCauses({ view, access, now }, listSettingsCauses(view, access.limit, labels)),
  );
}

/** Names the causes, and offers grants only if the grants would end all causes. */
export function outlineCauses(
  caller: Caller,
  causes: readonly Cause[],
): { readonly summary: string; readonly remedy: Remedy } {
  const texts = [...new Set(causes.map(({ text }) => text))].slice(0, causesShownMax);
  const remedy = findRemedy(
    caller,
    causes.flatMap(({ needs }) => needs),
  );
  const ending =
    'To lift the suspension, end that use with full access. Only full access may deploy its stacks until then';
  return {
    summary: `access "${caller.access.name}" can change nothing while ${texts.join(', and ')}`,
    remedy: remedy.command === undefined ? { text: ending } : remedy,
  };
}

function describeCauses(caller: Caller, causes: readonly Cause[]): readonly string[] {
  if (causes.length === 0) return [];
  const { summary, remedy } = outlineCauses(caller, causes);
  return [`${summary}. ${formatRemedy(remedy)}`];
}
