/** Stops a deploy that would take something from a service unasked. No rollback comes here. */

import type { ApiService, Client } from '../../../client/index.ts';
import { messageOf } from '../../../lib/errors.ts';
import type { Notice } from '../../../stack/deploy/notices.ts';
import { joinObstacles } from '../../../stack/obstacles.ts';
import { refuseLeftData } from './left-data.ts';
import type { PlanOptions, StackSource } from './plan.ts';

export interface LossOptions {
  /** The volumes and node paths that services may give up. */
  readonly leaveVolume?: readonly string[];
  /** The command only compares, so it shows its plan, and warns of what would stop a deploy. */
  readonly isDiff?: boolean;
}

interface Planned {
  /** The stack's services now. */
  readonly services: readonly ApiService[];
}

/**
 * Checks a plan against what runs. Returns the warnings.
 * Errors: `invalid`, with all that the deploy would lose.
 */
export async function checkLosses(
  client: Client,
  source: StackSource,
  { services }: Planned,
  options: PlanOptions,
): Promise<readonly Notice[]> {
  const specs = services.map(({ Spec }) => Spec);
  const errors = (await refuseLeftData(client, source, specs, options)).map(source.loaded.located);
  if (errors.length > 0 && options.isDiff !== true) throw joinObstacles(errors);
  return errors.map((error) => ({ kind: 'would-stop', text: `a deploy would stop: ${messageOf(error)}` }));
}
