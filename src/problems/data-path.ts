/** Traffic that crosses public networks in clear, and a change that cannot go on. Pure. */
import { dataPathOf, isChanging, isTrial, tunnelPort } from '../model/networks/data-path.ts';
import { lateNodes } from '../model/networks/data-path-order.ts';
import { makeWay } from '../model/problem-text.ts';
import { scopeOf } from '../model/values/ip.ts';
import type { ClusterView } from '../model/view.ts';
import { hostnameOf } from '../tasks/name.ts';
import type { Found } from './facts.ts';

export function* dataPathProblems(view: ClusterView): Iterable<Found> {
  const order = dataPathOf(view.cluster());
  if (order.step === 'plain') yield* publicPath(view);
  if (!isChanging(order) || isTrial(order)) return;
  const down = lateNodes(view, order).filter(({ status }) => status.state === 'down');
  if (down.length === 0) return;
  const text = `the data path is not ${order.wanted} yet: the change waits until you start or remove ${down.map(hostnameOf).join(', ')}`;
  yield { code: 'data-path-waits', check: 'encrypted', text };
}

function* publicPath(view: ClusterView): Iterable<Found> {
  const addresses = new Set(
    [...view.list('node')].flatMap(({ description, status }) => description?.dataPathAddr ?? (status.addr || [])),
  );
  const open = [...addresses].find((address) => scopeOf(address) === 'public');
  if (open === undefined || addresses.size < 2) return;
  const advice = `open udp/${tunnelPort} between the nodes, and run`;
  const command = 'tscluster update --data-path encrypted';
  yield {
    code: 'data-path-plain',
    level: 'advice',
    check: 'encrypted',
    text: `traffic between containers, and from routes and published ports to them, reaches the public address ${open} in clear text: ${advice} "${command}"`,
    outline: {
      summary: `traffic to containers reaches the public address ${open} in clear text`,
      ways: [makeWay(advice, command)],
    },
  };
}
