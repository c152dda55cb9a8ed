import type { ClusterView } from '../view.ts';
import { devRoutePortLabel } from './proxy.ts';

/**
 * Returns the port on which `tscluster dev` serves every route as plain HTTP, or undefined in other
 * clusters.
 */
export function devRoutePort(view: ClusterView): number | undefined {
  const manager = [...view.list('node')].find(({ role }) => role === 'manager');
  return Number(manager?.description?.engine.labels?.[devRoutePortLabel]) || undefined;
}
