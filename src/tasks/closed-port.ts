/** Says why a task refuses connections on a port. Pure. */
import { listed } from '../lib/listed.ts';
import type { Task } from '../model/objects.ts';
import type { Listener } from '../model/task.ts';
import { withoutPrefix } from '../model/values/ip.ts';

/**
 * Gives the cause of a closed port and its remedy, or the usual causes if the task shows none.
 * `setting` names what the user can change in place of the program's port.
 */
export function describeClosedPort(
  port: number,
  task?: Pick<Task, 'status' | 'attachments'>,
  setting = 'that of the route',
): string {
  const listeners = task?.status.listeners ?? [];
  const need = `has to listen on 0.0.0.0:${port}`;
  if (listeners.length === 0)
    return `port ${port} is closed: the program's log shows whether it is still starting; it ${need}, not on 127.0.0.1 or another port`;
  const onPort = listeners.filter((listener) => listener.port === port);
  const shown = onPort.length > 0 ? onPort : listeners;
  const cause = `port ${port} is closed: the program listens on ${listed(shown.map(formatListener))}, but ${need}`;
  const ofHostname = (task?.attachments ?? []).flatMap(({ addresses }) => addresses.map(withoutPrefix));
  const remedies = [
    ...(onPort.length === 0 ? [`unless its log shows that it is still starting, change its port or ${setting}`] : []),
    ...(shown.some(({ address }) => ofHostname.includes(address))
      ? ['it uses the address of its hostname, so write environment: { HOSTNAME: 0.0.0.0 }']
      : []),
  ];
  return [cause, ...remedies].join('; ');
}

/** Whether a slow start would explain these closed ports. It does not explain a wrong address. */
export function mayBeStarting({ status: { listeners = [] } }: Task, closed: readonly number[]): boolean {
  return closed.length > 0 && !listeners.some(({ port }) => closed.includes(port));
}

/**
 * Describes why a port is closed, using one of these running tasks, if all of them refuse the port
 * and one listens elsewhere.
 */
export function findClosedCause(port: number, running: readonly Task[]): string | undefined {
  const telling = findListeningElsewhere(port, running);
  return telling && describeClosedPort(port, telling);
}

/**
 * Says where the program listens, if all these running tasks refuse the port and one shows that.
 */
export function locateListener(port: number, running: readonly Task[]): 'other-address' | 'other-port' | undefined {
  const telling = findListeningElsewhere(port, running);
  return telling && (mayBeStarting(telling, [port]) ? 'other-port' : 'other-address');
}

function findListeningElsewhere(port: number, running: readonly Task[]): Task | undefined {
  if (!running.every(({ status }) => status.routed?.closed.includes(port))) return undefined;
  return running.find(({ status }) => status.listeners !== undefined);
}

function formatListener({ address, port }: Listener): string {
  return address.includes(':') ? `[${address}]:${port}` : `${address}:${port}`;
}
