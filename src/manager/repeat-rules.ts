/** Says for each call whether it may be repeated after the leader was lost in the middle of it. */

import type { ControlMethod, ControlRequest } from '../model/messages/control.ts';

/**
 * The manager itself repeats a `read`, and a `create`, whose id makes a second one do nothing. The
 * user may repeat what is `idempotent`. What is done `once` could take effect twice, as a rollback
 * that is rolled back.
 */
export type RepeatRule = 'read' | 'create' | 'idempotent' | 'once';

const rules: { readonly [M in ControlMethod]: RepeatRule | ((request: ControlRequest<M>) => RepeatRule) } = {
  'service.create': 'create',
  'service.update': judgeUpdate,
  'service.rollback': 'once',
  'stack.return': 'once',
  'service.dryRun': 'read',
  'service.oneOff': 'create',
  'service.acceptFirstStart': 'idempotent',
  'service.act': ({ verb, of }) => (verb === 'restart' && of === 'service' ? 'once' : 'idempotent'),
  'service.stopAll': 'idempotent',
  'service.removeAll': 'idempotent',
  'service.returnAll': 'once',
  'service.startRun': 'once',
  'service.scaling': 'read',
  'service.remove': 'idempotent',
  'task.move': 'once',
  'task.rebalance': ({ dryRun }) => (dryRun ? 'read' : 'idempotent'),
  'secret.create': 'create',
  'secret.update': 'idempotent',
  'secret.restore': 'once',
  'secret.remove': 'idempotent',
  'config.create': 'create',
  'config.update': 'idempotent',
  'config.restore': 'once',
  'config.remove': 'idempotent',
  'network.create': 'create',
  'network.remove': 'idempotent',
  'volume.hold': 'idempotent',
  'volume.release': 'idempotent',
  'volume.adopt': 'once',
  'volume.create': ({ spec }) => (spec.Name ? 'idempotent' : 'once'),
  'volume.list': 'read',
  'volume.move': ({ dryRun }) => (dryRun ? 'read' : 'idempotent'),
  'volume.remove': 'idempotent',
  'backups.begin': 'idempotent',
  'backups.restoreAs': 'idempotent',
  'backups.erase': 'idempotent',
  'backups.job': 'read',
  'backups.resume': 'idempotent',
  'backups.open': 'read',
  'image.record': 'idempotent',
  'image.report': 'idempotent',
  'image.remove': 'idempotent',
  'stack.removeImages': 'idempotent',
  'image.list': 'read',
  'image.prune': 'idempotent',
  'plan.check': 'read',
  'node.update': 'idempotent',
  'node.dryRun': 'read',
  'node.readmit': 'idempotent',
  'node.remove': 'idempotent',
  'cluster.update': ({ rotateWorkerToken, rotateManagerToken, rotateUnlockKey, spec }) =>
    rotateWorkerToken || rotateManagerToken || rotateUnlockKey || spec.CAConfig?.ForceRotate ? 'once' : 'idempotent',
  'cluster.dataPath': 'idempotent',
  'cluster.unlockKey': 'read',
  'cluster.testNotify': 'idempotent',
  'access.create': 'once',
  'access.createLimited': 'once',
  'access.update': 'idempotent',
  'access.remove': 'idempotent',
  'node.openStream': 'read',
  'container.record': 'once',
};

export function findRepeatRule<M extends ControlMethod>(method: M, request: ControlRequest<M>): RepeatRule {
  const rule: RepeatRule | ((request: ControlRequest<M>) => RepeatRule) = rules[method];
  return typeof rule === 'function' ? rule(request) : rule;
}

/** A deploy skips what is done. By hand, a second update runs a job again, or undoes a rollback. */
function judgeUpdate({ spec, rollback, step, intent }: ControlRequest<'service.update'>): RepeatRule {
  if (step !== undefined || intent === 'release') return 'idempotent';
  const isJob = (spec.Mode?.ReplicatedJob ?? spec.Mode?.GlobalJob) !== undefined;
  return rollback === true || isJob ? 'once' : 'idempotent';
}

export function explainLostLeader(hostname: string, rule: RepeatRule): string {
  const lost = `The leader ${hostname} was lost before it answered`;
  if (rule === 'read') return `${lost}. It is safe to repeat the command.`;
  const advice =
    rule === 'idempotent' ? 'It is safe to repeat the command' : 'Check that before you repeat the command';
  return `${lost}, so the change may or may not have been made. ${advice}.`;
}
