/** What a change of a service leaves for `service history` and `stack rollback`. */
import { defined } from '../../lib/defined.ts';
import type { DeployStep, Service } from '../../model/service.ts';

type Draft = Omit<Service, 'meta'>;

interface Change {
  readonly by?: string | undefined;
  readonly step?: DeployStep;
}

/** `before` is absent for a new service. */
export function recorded(draft: Draft, before: Service | undefined, { by, step }: Change, now: number): Draft {
  const After = pointOf(draft);
  const isRevised = before === undefined || before.revision !== draft.revision;
  // A deploy may write a service twice.
  const Before = before?.deployed?.Number === step?.Number ? before?.deployed?.Before : before && pointOf(before);
  return {
    ...(before && step && followsInterim(before, step) ? withPreviousOf(before, draft) : draft),
    ...(isRevised && by !== undefined && { author: { revision: After.Revision, name: by } }),
    ...(step && { deployed: { ...step, At: now, After, ...(Before && { Before }) } }),
  };
}

/** Whether the service's last change was an earlier step of this deploy, as in a swap. */
function followsInterim({ deployed, revision }: Service, step: DeployStep): boolean {
  return deployed?.Number === step.Number && deployed.Step < step.Step && deployed.After.Revision === revision;
}

/** Nobody asked for an interim spec, so a failed update must not return to it. */
function withPreviousOf({ previousSpec, previousRegistryAuth }: Service, draft: Draft): Draft {
  const { previousRegistryAuth: _, ...rest } = draft;
  return { ...rest, ...defined({ previousSpec, previousRegistryAuth }) };
}

function pointOf({ revision = 1, spec }: Draft) {
  return { Revision: revision, Mode: spec.Mode };
}
