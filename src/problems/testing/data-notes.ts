import type { Service } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { serviceProblems } from '../services.ts';

/** What `service ls` says of the service's volumes. */
export function dataNotes(view: ClusterView, service: Service) {
  const problems = serviceProblems(view, 0)(service);
  const texts = (...codes: string[]) => problems.flatMap(({ code, text }) => (codes.includes(code) ? text : []));
  return { waits: texts('volume-unavailable', 'volume-moving', 'volume-held'), copies: texts('second-copy') };
}
