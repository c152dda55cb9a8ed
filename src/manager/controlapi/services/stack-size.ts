/** The limit on the number of a stack's services. */

import { invalid } from '../../../lib/errors.ts';
import type { PlanRequest } from '../../../model/messages/control.ts';
import { countServicesMax } from '../../writes/history-size.ts';
import { createPause } from '../batches.ts';
import type { ControlApiOptions } from '../context.ts';

/**
 * Refuses a plan that makes its stack larger than a full history has room for. A stack that is too
 * large already passes unless it gains services, so that it can get a fix. Errors: `invalid`.
 */
export async function checkStackSize(options: ControlApiOptions, plan: PlanRequest): Promise<void> {
  const { stack, services = [], removedServices } = plan;
  if (stack === undefined) return;
  const present = [...options.store.view.servicesOfStack(stack)];
  const removed = new Set(removedServices);
  const staying = present.filter(({ id, spec }) => !removed.has(id) && !removed.has(spec.Name));
  const specs = new Map([...staying, ...services].map(({ spec }) => [spec.Name, spec]));
  if (specs.size <= present.length) return;
  const pause = createPause(options);
  let largest = { name: '', servicesMax: Number.POSITIVE_INFINITY };
  for (const [name, spec] of specs) {
    const servicesMax = countServicesMax(spec);
    if (servicesMax < largest.servicesMax) largest = { name, servicesMax };
    await pause();
  }
  if (specs.size <= largest.servicesMax) return;
  throw invalid(
    `stack ${stack} has too many services: it would have ${specs.size}, and its history has room for ${largest.servicesMax} beside its largest spec, that of ${largest.name}. Move some services to a second stack`,
  );
}
