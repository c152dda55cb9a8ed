/** One search for a manager: it asks the addresses, and does what `chooseStep` decides. */
import type { Cancel } from '../../lib/clock.ts';
import { invalid } from '../../lib/errors.ts';
import { realClock } from '../../lib/real.ts';
import { Signal } from '../../lib/signal.ts';
import { type Address, formatAddress, type LoginStage } from '../address.ts';
import { renewalAdvice } from '../certificate.ts';
import { CertificateError, ConnectionError } from '../errors.ts';
import { type AddressStatus, chooseStep, isAwaited, type Situation } from './choice.ts';
import { describeStatus } from './examine.ts';

interface SearchOptions extends Pick<Situation, 'current' | 'clusterId'> {
  readonly addresses: readonly Address[];
  readonly examine: (address: Address, signal: AbortSignal) => Promise<AddressStatus>;
  /** Called once if no address has been chosen after three seconds. */
  readonly onSlow: () => void;
}

const tickMs = 50;
const slowMs = 3_000;

export class Search {
  readonly #options: SearchOptions;
  readonly #statuses: AddressStatus[];
  readonly #changed = new Signal();
  readonly #ended = new AbortController();
  /**
   * The time of the search, counted in ticks, so that a laptop's sleep does not look like a
   * manager's silence.
   */
  #elapsedMs = 0;
  #cancelTick: Cancel = () => {};

  constructor(options: SearchOptions) {
    this.#options = options;
    this.#statuses = options.addresses.map(() => ({ state: 'unasked' }));
  }

  /** Returns the index of an address. Errors: `ConnectionError`, and `invalid` for two clusters. */
  async run(closed: AbortSignal): Promise<number> {
    const { current, clusterId } = this.#options;
    // A login is not spent only to compare clusters: it may need a touch of the user's key.
    this.#ask((address, index) => index === (current ?? 0) || (current === undefined && address.kind !== 'ssh'));
    this.#tick();
    try {
      for (;;) {
        closed.throwIfAborted();
        const step = chooseStep({ statuses: this.#statuses, current, clusterId, elapsedMs: this.#elapsedMs });
        if (step.action === 'use') return step.index;
        if (step.action === 'give-up') throw this.#makeSilenceError();
        if (step.action === 'refuse-clusters') throw this.#makeClustersError();
        if (step.action === 'ask-all') this.#ask(() => true);
        if (step.action === 'prompt') this.#note(step.index, { state: 'with-user' });
        await this.#changed.next(closed);
      }
    } finally {
      this.#cancelTick();
      this.#ended.abort(new ConnectionError('The login was given up for another manager', { sent: false }));
    }
  }

  statusOf(index: number): AddressStatus {
    return this.#statuses[index] ?? { state: 'unasked' };
  }

  /** Resolves when this address's login may ask the user. Rejects if the search ends before. */
  async awaitTurn(index: number): Promise<void> {
    if (isAwaited(this.statusOf(index))) this.#note(index, { state: 'needs-user' });
    await this.#changed.until(() => this.statusOf(index).state === 'with-user', this.#ended.signal);
  }

  /**
   * Notes the progress of a login. A login that is with the user stays so until it has logged in.
   */
  noteStage(index: number, stage: LoginStage): void {
    const earlier = stage === 'greeted' ? ['silent'] : ['silent', 'greeted', 'needs-user', 'with-user'];
    if (earlier.includes(this.statusOf(index).state)) this.#note(index, { state: stage, answeredMs: this.#elapsedMs });
  }

  #ask(isWanted: (address: Address, index: number) => boolean): void {
    const { signal } = this.#ended;
    for (const [index, address] of this.#options.addresses.entries()) {
      if (this.statusOf(index).state !== 'unasked' || !isWanted(address, index)) continue;
      this.#note(index, { state: 'silent' });
      void this.#options
        .examine(address, AbortSignal.any([signal]))
        .then((status) => signal.aborted || this.#note(index, { ...status, answeredMs: this.#elapsedMs }));
    }
  }

  #note(index: number, status: AddressStatus): void {
    this.#statuses[index] = status;
    this.#changed.notify();
  }

  #tick(): void {
    this.#cancelTick = realClock.timer(tickMs, () => {
      this.#tick();
      if (this.#statuses.some(({ state }) => state === 'with-user')) return;
      this.#elapsedMs += tickMs;
      if (this.#elapsedMs === slowMs) this.#options.onSlow();
      this.#changed.notify();
    });
  }

  #makeSilenceError(): Error {
    const advice = this.#statuses.some(({ error }) => error instanceof CertificateError)
      ? renewalAdvice
      : 'Check that these hosts and their daemons run, or add the address of another manager.';
    return new ConnectionError(`Cannot connect to any manager:\n${this.#list(describeStatus)}${advice}`, {
      sent: false,
    });
  }

  #makeClustersError(): Error {
    const { clusterId: used } = this.#options;
    const lines = this.#list(
      ({ state, clusterId }) => clusterId && `is in ${state === 'rehearsal' ? 'rehearsal' : 'cluster'} ${clusterId}`,
    );
    const before = used === undefined ? '' : `This client began with cluster ${used}. `;
    return invalid(
      `the addresses lead to different clusters:\n${lines}${before}Name only the managers of one cluster.`,
    );
  }

  #list(describe: (status: AddressStatus) => string | undefined): string {
    const lines = this.#options.addresses.map((address, index) => {
      const text = describe(this.statusOf(index));
      return text === undefined ? '' : `  ${formatAddress(address)} ${text}\n`;
    });
    return lines.join('');
  }
}
