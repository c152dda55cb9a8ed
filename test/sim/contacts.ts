/** Which hosts hear a manager, and since when. Only the others may act on outdated orders. */
import type { Duplex } from '../../src/lib/stream.ts';
import type { AgentMessage, ManagerMessage } from '../../src/model/messages/assignment.ts';
import type { ProcessClock } from './process-clock.ts';
import type { World } from './world.ts';

type Session = Duplex<AgentMessage, ManagerMessage>;

interface Contact {
  readonly agent: ProcessClock;
  readonly manager: ProcessClock | undefined;
  /** When the session's first assignments arrived. */
  readonly beganAt: number;
  /** When it began, or was last interrupted. */
  since: number;
  isOpen: boolean;
}

export class Contacts {
  readonly #world: World;
  /** By host: its last session that has brought assignments. */
  readonly #contacts = new Map<string, Contact>();

  constructor(world: World) {
    this.#world = world;
  }

  /** Wraps the agent's end of a session with the manager on the host `to`. */
  watch(session: Session, agent: ProcessClock, to: string): Session {
    let contact: Contact | undefined;
    const note = ({ kind }: ManagerMessage) => {
      if (kind !== 'assignments' || contact !== undefined) return;
      const now = agent.monotonic();
      contact = { agent, manager: this.#world.serving(to)?.clock, beganAt: now, since: now, isOpen: true };
      this.#contacts.set(agent.host, contact);
    };
    const end = () => {
      if (contact !== undefined) contact.isOpen = false;
    };
    return {
      send: (message) => session.send(message),
      onMessage: (handle) => session.onMessage((message) => (note(message), handle(message))),
      onClose: (handle) => session.onClose((error) => (end(), handle(error))),
      close: (error) => (end(), session.close(error)),
    };
  }

  /** After every step. */
  step(): void {
    const { clock, network } = this.#world;
    const leader = this.#findInformedLeader();
    for (const contact of this.#contacts.values()) {
      const { agent, manager, isOpen } = contact;
      const listens = isOpen && agent.alive && !agent.frozen;
      if (!listens || leader === undefined || manager !== leader || !network.reaches(agent.host, leader.host))
        contact.since = clock.monotonic();
    }
  }

  /** Returns for how long the host has heard the leader without a break. */
  getHeardMs(host: string): number {
    const now = this.#world.clock.monotonic();
    return now - (this.#contacts.get(host)?.since ?? now);
  }

  /** Returns for how long the host has been up. Undefined: it has heard a manager since. */
  getWaitAfterBootMs(host: string): number | undefined {
    const { clock, network } = this.#world;
    const bootedAt = network.getBootTime(host);
    return (this.#contacts.get(host)?.beganAt ?? -1) >= bootedAt ? undefined : clock.monotonic() - bootedAt;
  }

  /** Finds the only leader, unless it is frozen, or awaits a living host after a recovery. */
  #findInformedLeader(): ProcessClock | undefined {
    const { managers, agents } = this.#world;
    const [leader, rival] = managers.flatMap(({ process }) => (process?.raft.isLeader() ? process : []));
    if (leader === undefined || rival !== undefined || leader.clock.frozen) return undefined;
    return agents.some(({ name }) => leader.store.view.get('node', name)?.isUnreported) ? undefined : leader.clock;
  }
}
