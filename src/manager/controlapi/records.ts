/** What a change of a service leaves for `service history` and `stack rollback`. */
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
    ...draft,
    ...(isRevised && by !== undefined && { author: { revision: After.Revision, name: by } }),
    ...(step && { deployed: { ...step, At: now, After, ...(Before && { Before }) } }),
  };
}

function pointOf({ revision = 1, spec }: Draft) {
  return { Revision: revision, Mode: spec.Mode };
}
