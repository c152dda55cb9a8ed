/**
 * Real certificates for simulated agents, renewed by the real agent code. Only certificate
 * scenarios use them, because signing is slow. Simulated managers trust the host name; `trouble`
 * checks whether real authentication would succeed.
 */
import { silentLog } from '../../src/lib/log.ts';
import { between } from '../../src/lib/random.ts';
import { desiredCertificate } from '../../src/manager/ca/rotation.ts';
import type { RootCa } from '../../src/model/objects.ts';
import { OwnCertificate } from '../../src/node/member/own-certificate.ts';
import { createRequest, generateKey, issueNodeCertificate } from '../../src/pki/certificate.ts';
import { certificateFacts, isTrusted } from '../../src/pki/facts.ts';
import type { Authority } from '../../src/pki/issue.ts';
import type { TlsIdentity } from '../../src/rpc/credentials.ts';
import type { Agent, AgentOptions } from '../../src/worker/agent/agent.ts';
import { clusterId, createDialer } from './dialer.ts';
import type { ProcessClock } from './process-clock.ts';
import type { World } from './world.ts';

interface Surroundings {
  readonly agent: () => Agent;
  readonly managers: () => readonly string[];
}

export class NodeIdentity {
  readonly #world: World;
  /** On disk. */
  #stored: TlsIdentity;
  renewals = 0;

  constructor(world: World, nodeId: string, root: Authority) {
    this.#world = world;
    const keyPem = generateKey();
    const request = { csrPem: createRequest(keyPem), nodeId, role: 'worker', clusterId } as const;
    const certPem = issueNodeCertificate(root, { ...request, now: world.clock.now(), lifeMs: 90 * 24 * 3600_000 });
    this.#stored = { certPem, keyPem, caPem: root.certPem };
  }

  /** The certificate dependencies of one agent process on this host. */
  open(clock: ProcessClock, { agent, managers }: Surroundings): Pick<AgentOptions, 'certificate' | 'onCertificate'> {
    let identity = this.#stored;
    let queue = Promise.resolve();
    const own = new OwnCertificate({
      current: () => identity,
      use: async (next) => {
        await clock.outside(() => this.#write(next));
        const isRenewed = next.certPem !== identity.certPem;
        identity = next;
        if (isRenewed) agent().reconnect();
        else await agent().describe();
      },
      isAccepted: () => agent().connected(),
      isManager: () => false,
      signOwn: () => undefined,
      dialer: createDialer(this.#world, clock),
      managers,
      serially: (work) => void (queue = queue.then(work).catch(() => {})),
      clock,
      random: this.#world.random,
      log: silentLog,
    });
    return { certificate: () => certificateFacts(identity), onCertificate: (desired) => own.follow(desired) };
  }

  /** Why managers would reject this node, or the node would reject a valid manager. */
  trouble(root: RootCa, manager: string): string | undefined {
    const now = this.#world.clock.now();
    if (!isTrusted(this.#stored.certPem, desiredCertificate(root).trustRoot, now))
      return 'managers refuse its certificate';
    return isTrusted(manager, this.#stored.caPem, now) ? undefined : 'it refuses the certificate of managers';
  }

  get trustRoot(): string {
    return this.#stored.caPem;
  }

  #write(next: TlsIdentity): Promise<void> {
    return new Promise((resolve) => {
      this.#world.clock.timer(between(this.#world.random, 0, 5), () => {
        if (next.certPem !== this.#stored.certPem) this.renewals += 1;
        this.#stored = next;
        resolve();
      });
    });
  }
}
