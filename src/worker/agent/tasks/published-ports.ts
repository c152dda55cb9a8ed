/** Answers whether the tasks of this node accept connections on their published ports. */
import type { PortFinding, PortQuestion } from '../../../model/messages/ports.ts';
import type { ContainerStatus } from '../../../model/objects.ts';
import type { NetworkDriver } from '../../network/network-driver.ts';
import { pickListeners } from './port-checks.ts';

type Network = Pick<NetworkDriver, 'checkPort' | 'readListeners'>;

const anyAddress = ['0.0.0.0', '::'];

/**
 * Finds out whether a task refuses all its published ports, while it listens somewhere else.
 * Returns undefined if the node cannot tell, or if the program does not listen at all.
 *
 * A program that listens where it should gets no test connection, because some programs count a
 * connection without a request as an error, and others serve only one connection.
 */
export async function examinePublishedPorts(
  { checkPort, readListeners }: Network,
  { taskId, ports }: PortQuestion,
  container: ContainerStatus | undefined,
): Promise<PortFinding | undefined> {
  if (checkPort === undefined || container?.gateway === undefined) return undefined;
  const { pid, gateway } = container;
  const listeners = (await readListeners?.(pid)) ?? [];
  if (listeners.length === 0) return undefined;
  if (listeners.some(({ address, port }) => ports.includes(port) && anyAddress.includes(address))) return { taskId };
  const elsewhere = pickListeners(listeners, ports);
  // A range has too many ports to try. The first shows whether the container redirects them.
  const tried = ports.filter((port, at) => at === 0 || elsewhere.some((listener) => listener.port === port));
  const states = await Promise.all(tried.map((port) => checkPort(gateway, port)));
  if (states.includes('open')) return { taskId };
  return states.includes('unknown') ? undefined : { taskId, elsewhere };
}
