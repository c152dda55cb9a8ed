/**
 * Sessions with nodes of the first release (9e4b1e2). Its network sets say `endpoints` for `tasks`,
 * and its managers end a session at a message of an unknown kind.
 */
import type { Duplex } from '../lib/stream.ts';
import { isFirstRelease } from '../model/kinds.ts';
import type { AgentMessage, ManagerMessage } from '../model/messages/assignment.ts';

const knownKinds = new Set(['hello', 'describe', 'beat', 'leaving', 'status', 'networkAck', 'log', 'logEnd']);

/**
 * Makes an agent's end of a session, which works with a manager of any release. `open` makes the
 * stream, and gets the decoder for it.
 */
export function withAnyManager(
  decode: (document: object) => ManagerMessage,
  open: (decode: (document: object) => ManagerMessage) => Duplex<AgentMessage, ManagerMessage>,
): Duplex<AgentMessage, ManagerMessage> {
  let isFirst = false;
  /**
   * Messages of newer kinds wait for the first network set, which follows `welcome` and shows the
   * manager's release.
   */
  let waiting: AgentMessage[] | undefined = [];
  const stream = open((document) => {
    const { kind, set } = document as { kind?: unknown; set?: Readonly<Record<string, unknown>> | null };
    if (kind !== 'network' || !set) return decode(document);
    isFirst = set['tasks'] === undefined;
    if (!isFirst) for (const message of waiting ?? []) stream.send(message);
    waiting = undefined;
    const { endpoints: tasks, removedEndpoints: removedTasks, ...rest } = set;
    return decode(isFirst ? { kind, set: { ...rest, tasks, removedTasks } } : document);
  });
  return {
    ...delegate(stream),
    send(message) {
      if (knownKinds.has(message.kind)) return stream.send(message);
      if (waiting === undefined) return !isFirst && stream.send(message);
      waiting.push(message);
      return true;
    },
  };
}

/** Makes a manager's end of a session, which works with an agent of any release. */
export function withAnyAgent(stream: Duplex<ManagerMessage, AgentMessage>): Duplex<ManagerMessage, AgentMessage> {
  let isFirst = false;
  return {
    ...delegate(stream),
    onMessage: (handle) =>
      stream.onMessage((message) => {
        if (message.kind === 'hello') isFirst = isFirstRelease(message.description);
        handle(message);
      }),
    send(message) {
      if (!isFirst || message.kind !== 'network') return stream.send(message);
      const set = { ...message.set, endpoints: message.set.tasks, removedEndpoints: message.set.removedTasks };
      return stream.send({ ...message, set });
    },
  };
}

export function delegate<Out, In>(stream: Duplex<Out, In>): Omit<Duplex<Out, In>, 'send'> {
  return {
    onMessage: (handle) => stream.onMessage(handle),
    onClose: (handle) => stream.onClose(handle),
    close: (error) => stream.close(error),
  };
}
