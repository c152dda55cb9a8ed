import { invalid } from '../../../lib/errors.ts';
import { quote } from '../../../lib/text.ts';
import { formatRoute, parseRoute, type Route, routeAddress } from '../../../model/routes/route.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import type { Labels } from '../../../model/spec.ts';

export interface RouteFlags {
  readonly route?: readonly Route[];
  /** Each added route replaces an existing route with the same address. */
  readonly routeAdd?: readonly Route[];
  /** `HOST[/PATH]`, or a whole route. */
  readonly routeRm?: readonly string[];
}

export function withRoutes(labels: Labels, { route = [], routeAdd = [], routeRm = [] }: RouteFlags): Labels {
  const added = [...route, ...routeAdd];
  if (added.length + routeRm.length === 0) return labels;
  const current = ownLabels.routes.parse(labels);
  const addresses = current.map(routeAddress);
  const removed = routeRm.map((text) => {
    const address = routeAddress(
      parseRoute(/[:=]/.test(text) ? text : `host=${text.replace('/', ',path=/')},port=80,tls=off`),
    );
    if (addresses.includes(address)) return address;
    throw invalid(`the service has no route ${quote(text)}: it has ${addresses.join(', ') || 'none'}`);
  });
  const gone = new Set([...removed, ...added.map(routeAddress)]);
  const routes = [...current.filter((one) => !gone.has(routeAddress(one))), ...added];
  const { [ownLabels.routes.name]: _, ...others } = labels;
  return routes.length === 0 ? others : { ...others, [ownLabels.routes.name]: routes.map(formatRoute).join(' ') };
}
