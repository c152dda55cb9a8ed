/**
 * This node's certificate and the roots that it trusts. Renews the certificate before it expires,
 * and changes both when the managers ask for it. A change is on disk (`use`) before any manager
 * sees it: once all nodes have shown the next root's certificate, the old root is no longer
 * trusted.
 */

import type { Clock } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import type { Random } from '../../lib/random.ts';
import { minuteText } from '../../lib/text.ts';
import type { DesiredCertificate } from '../../model/messages/assignment.ts';
import { createRequest, generateKey } from '../../pki/certificate.ts';
import { certificateFacts, isTrusted } from '../../pki/facts.ts';
import { prove } from '../../pki/proof.ts';
import { renewalTime, validityOf } from '../../pki/renewal.ts';
import type { TlsIdentity } from '../../rpc/credentials.ts';
import type { Dialer } from '../../rpc/port.ts';

export interface OwnCertificateOptions {
  readonly current: () => TlsIdentity;
  /** Persists the identity, then activates it. */
  readonly use: (next: TlsIdentity) => Promise<void>;
  /**
   * Whether a manager has accepted the certificate in a session, which makes it valid regardless of
   * the local clock.
   */
  readonly isAccepted: () => boolean;
  readonly isManager: () => boolean;
  /**
   * Signs a certificate for this node itself. Returns undefined if the node does not have the
   * root's key.
   */
  readonly signOwn: (csrPem: string) => Pick<TlsIdentity, 'certPem' | 'caPem'> | undefined;
  readonly dialer: Dialer;
  /** Addresses of managers, the most likely to answer first. */
  readonly managers: () => readonly string[];
  /** Runs `work` after the changes under way. Nothing else changes the certificate meanwhile. */
  readonly serially: (work: () => Promise<void>) => void;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

/** How often validity is rechecked, because the wall clock can jump. */
const checkIntervalMs = 10_000;
const renewalRetryMs = 60_000;
const changeRetryMs = 2_000;
/** The most by which a clock can be ahead if it takes local time for UTC, with room to spare. */
const zoneErrorMaxMs = 24 * 3600_000;

export class OwnCertificate {
  readonly #options: OwnCertificateOptions;
  /** The managers' latest request, until it is fulfilled. */
  #desired: DesiredCertificate | undefined;
  /** Why the last renewal failed. */
  #refusal = '';
  #cancelRenewal = () => {};
  #cancelRetry = () => {};
  #stopped = false;

  constructor(options: OwnCertificateOptions) {
    this.#options = options;
  }

  /** Schedules the renewal; soon if the certificate is not currently valid. */
  start(): void {
    const { random, current } = this.#options;
    this.#refusal = '';
    this.#schedule(renewalTime(current().certPem, random));
  }

  stop(): void {
    this.#stopped = true;
    this.#cancelRenewal();
    this.#cancelRetry();
  }

  /**
   * Explains why this node cannot take part in its cluster now, or returns an empty string if it
   * can.
   */
  trouble(): string {
    const { clock, current } = this.#options;
    if (this.#counts()) return '';
    const { from, until } = validityOf(current().certPem);
    const [now, first, last] = [clock.now(), from, until].map(minuteText);
    const answer = this.#refusal === '' ? '' : ` (${this.#refusal})`;
    return `the clock of this host says ${now}, but the certificate of this node is valid from ${first} to ${last}: its containers continue, and the node returns when the clock is corrected or a manager renews the certificate${answer}`;
  }

  /**
   * Changes the certificate and the roots as the managers desire. They ask only once, so this
   * retries until it succeeds or a later request replaces this one.
   */
  follow(desired: DesiredCertificate): void {
    this.#desired = desired;
    this.#options.serially(() => this.#catchUp());
  }

  /**
   * Gets a new certificate for a new key from whichever manager leads. Call this only within
   * `serially`. Errors: `unavailable`.
   */
  async renew(): Promise<void> {
    const keyPem = generateKey();
    const csrPem = createRequest(keyPem);
    // After a long outage all certificates have expired, so each manager first signs its own.
    const own = this.#isInTime() ? undefined : this.#options.signOwn(csrPem);
    const { certPem, caPem } = own ?? (await this.#ask(csrPem));
    if (this.#isInTime() && !this.#isInTime(certPem))
      throw new ClusterError(
        'unavailable',
        'the new certificate is not valid now: the clock of this host or of a manager is wrong',
      );
    await this.#options.use({ certPem, caPem, keyPem });
    this.start();
  }

  async #ask(csrPem: string): Promise<Pick<TlsIdentity, 'certPem' | 'caPem'>> {
    const { dialer, managers, current } = this.#options;
    const proof = prove(csrPem, current());
    let last: unknown;
    for (const addr of managers()) {
      const peer = dialer.dial(addr);
      try {
        return await peer.issueCertificate({ csrPem, token: '', availability: '', proof });
      } catch (error) {
        last = error;
      } finally {
        peer.close();
      }
    }
    throw new ClusterError('unavailable', `Cannot renew the certificate: ${messageOf(last)}`, { cause: last });
  }

  #counts(): boolean {
    return this.#isInTime() || this.#options.isAccepted();
  }

  /**
   * Whether this is a manager whose clock was set back to shortly before its certificate becomes
   * valid. Such a manager keeps its session, but nobody can connect to it. A certificate that it
   * signs now is valid whichever of the two times is right.
   */
  #isEarlyManager(): boolean {
    const { clock, current, isManager } = this.#options;
    const earlyMs = validityOf(current().certPem).from - clock.now();
    return isManager() && earlyMs > 0 && earlyMs <= zoneErrorMaxMs;
  }

  #isInTime(certPem = this.#options.current().certPem): boolean {
    const { from, until } = validityOf(certPem);
    const now = this.#options.clock.now();
    return from <= now && now < until;
  }

  #schedule(due: number): void {
    const { clock, serially } = this.#options;
    this.#cancelRenewal();
    if (this.#stopped) return;
    this.#cancelRenewal = clock.timer(checkIntervalMs, () => {
      if (clock.now() < due && this.#counts() && !this.#isEarlyManager()) this.#schedule(due);
      else serially(() => this.#renewInTime());
    });
  }

  async #renewInTime(): Promise<void> {
    const { clock, log } = this.#options;
    if (this.#stopped) return;
    try {
      await this.renew();
    } catch (error) {
      const reason = messageOf(error);
      if (reason !== this.#refusal) log.warn('renewal of the certificate has to wait', { reason });
      this.#refusal = reason;
      this.#schedule(clock.now() + renewalRetryMs);
    }
  }

  async #catchUp(): Promise<void> {
    const { clock, log, serially } = this.#options;
    const desired = this.#desired;
    if (desired === undefined || this.#stopped) return;
    this.#cancelRetry();
    try {
      await this.#change(desired);
      if (this.#desired === desired) this.#desired = undefined;
    } catch (error) {
      log.warn('change of the root certificate has to wait', { reason: messageOf(error) });
      this.#cancelRetry = clock.timer(changeRetryMs, () => serially(() => this.#catchUp()));
    }
  }

  async #change({ issuerKey, trustRoot }: DesiredCertificate): Promise<void> {
    const { current, use, log } = this.#options;
    const identity = current();
    const facts = certificateFacts(identity);
    if (facts.issuerKey !== issuerKey) return this.renew();
    if (facts.trustRoot === trustRoot) return;
    if (isTrusted(identity.certPem, trustRoot, facts.expiresAt - 1)) return use({ ...identity, caPem: trustRoot });
    log.error('asked to trust only roots that did not sign the certificate of this node: it keeps what it has');
  }
}
