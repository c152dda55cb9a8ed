/** Gives a slot another home: a node with another copy of its volume, or with none. */

import { nonEmpty } from '../../../lib/defined.ts';
import { ClusterIndex, planBindMove, planTaskMove } from '../../../scheduler/index.ts';
import { hostnameOf } from '../../../tasks/name.ts';
import { warnOfCutOffTasks } from '../../../volumes/given-up.ts';
import { giveUpBinds } from '../../writes/binds.ts';
import { recordSlot, transferClaim } from '../../writes/claims.ts';
import { askToLeave } from '../../writes/leave.ts';
import type { Handler } from '../context.ts';

export const moveTask: Handler<'task.move'> = ({ store }, request) =>
  store.transact((tx) => {
    const index = ClusterIndex.of(tx.list('node'), tx.list('task'), tx.now);
    const context = { view: tx, index, now: tx.now };
    const { consumer, target, isRepeated, leaving, switches, lost } =
      planBindMove(context, request) ?? planTaskMove(context, request);
    const hostname = hostnameOf(target);
    if (isRepeated) return { hostname };
    for (const task of leaving) askToLeave(tx, task, { reason: 'volume' });
    for (const { home, state, takesAll } of switches) {
      if (takesAll) transferClaim(tx, home, target, state);
      recordSlot(tx, consumer, { node: target, volume: home.volume }, state);
    }
    for (const { volume, state } of lost) recordSlot(tx, consumer, { node: target, volume }, state);
    if (request.withoutData) giveUpBinds(tx, consumer.task, target);
    const homes = switches.map(({ home }) => home);
    return { hostname, ...nonEmpty({ warnings: warnOfCutOffTasks(tx, homes) }) };
  });
