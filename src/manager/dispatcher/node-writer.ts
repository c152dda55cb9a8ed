import type { Clock } from '../../lib/clock.ts';
import { defined, nonEmpty } from '../../lib/defined.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { Loop } from '../../lib/loop.ts';
import type { TunnelReport } from '../../model/networks/data-path.ts';
import { findEncryptionToRestore } from '../../model/networks/data-path-order.ts';
import type { NetworkProblem, Node, NodeDescription, NodeState, NodeStatus } from '../../model/objects.ts';
import type { ReportedVolume } from '../../model/volumes/volume.ts';
import type { Store, Transaction } from '../store/port.ts';
import { applyReport } from '../writes/claims.ts';
import { completeRemovals } from '../writes/volume-removal.ts';

/** Absent fields keep their value. */
export interface NodeUpdate {
  readonly state?: NodeState;
  readonly message?: string;
  readonly addr?: string;
  readonly braked?: boolean;
  readonly isOutdated?: boolean;
  readonly cloneAddrs?: readonly string[];
  readonly description?: NodeDescription;
  readonly networkProblems?: readonly NetworkProblem[];
  readonly tunnel?: TunnelReport;
  /** The step of the data path that the node had reached before a recovery. */
  readonly earlierStep?: Pick<TunnelReport, 'step' | 'turn'>;
  readonly volumes?: readonly ReportedVolume[];
}

const retryMs = 500;

/**
 * Writes the status of nodes in batches, and retries until the store has it. A newer update
 * replaces an older one.
 */
export class NodeWriter {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #loop: Loop;
  readonly #updates = new Map<string, NodeUpdate>();
  /**
   * Whether a write has failed whose entry may still be committed. The store's view then proves
   * nothing, so even an unchanged status is written: only a later entry settles a node's status.
   */
  #isUnsure = false;

  constructor(store: Store, { clock, log }: { readonly clock: Clock; readonly log: Log }) {
    this.#store = store;
    this.#clock = clock;
    this.#log = log;
    this.#loop = new Loop(
      clock,
      () => this.#flush(),
      (error) => log.error('writing node status', { error }),
    );
  }

  write(nodeId: string, update: NodeUpdate): void {
    const before = this.#updates.get(nodeId);
    this.#updates.set(nodeId, { ...before, ...update });
    this.#loop.trigger();
  }

  /** Returns the node's update that the store may not show yet. */
  pending(nodeId: string): NodeUpdate | undefined {
    return this.#updates.get(nodeId);
  }

  async stop(): Promise<void> {
    this.#updates.clear();
    await this.#loop.stop();
  }

  async #flush(): Promise<void> {
    const taken = [...this.#updates];
    if (taken.length === 0) return;
    let again = false;
    try {
      // A transaction reads the update when it is built: a newer one may have replaced it.
      const build = (tx: Transaction, nodeId: string) => apply(tx, nodeId, this.#updates.get(nodeId), this.#isUnsure);
      again = (await this.#store.batch([...this.#updates.keys()], build)).refused > 0;
    } catch (error) {
      again = true;
      this.#log.debug('writing node status', { reason: messageOf(error) });
    }
    this.#isUnsure = again;
    if (again) {
      this.#clock.timer(retryMs, () => this.#loop.trigger());
      return;
    }
    for (const [nodeId, update] of taken) if (this.#updates.get(nodeId) === update) this.#updates.delete(nodeId);
    if (this.#updates.size > 0) this.#loop.trigger();
  }
}

function apply(tx: Transaction, nodeId: string, update: NodeUpdate | undefined, evenIfSame: boolean): void {
  if (update?.earlierStep !== undefined) keepEncryption(tx, nodeId, update.earlierStep);
  if (update?.volumes !== undefined) {
    applyReport(tx, nodeId, update.volumes);
    completeRemovals(tx, nodeId);
  }
  const node = tx.get('node', nodeId);
  if (node === undefined || update === undefined) return;
  const { networkProblems: reported = [], readmission: asked, ...rest } = node;
  const { state = node.status.state, message = node.status.message, addr = node.status.addr } = update;
  const { description = node.description, networkProblems = reported } = update;
  const since = node.status.state === state ? node.status.since : tx.now;
  const isBraked = state === 'down' && (update.braked ?? node.status.braked) === true;
  const isOutdated = state === 'disconnected' && (update.isOutdated ?? node.status.isOutdated) === true;
  const { cloneAddrs = node.status.cloneAddrs ?? [] } = update;
  const status: NodeStatus = {
    state,
    message,
    addr,
    since,
    ...nonEmpty({ cloneAddrs }),
    ...(isBraked ? { braked: true } : {}),
    ...(isOutdated && { isOutdated }),
  };
  const readmission = state === 'ready' ? undefined : asked;
  const tunnel = withOwnKey(tx, node, update.tunnel) ?? node.tunnel;
  const stored = [node.status, node.description, reported, asked, node.tunnel] as const;
  if (!evenIfSame && same([status, description, networkProblems, readmission, tunnel], stored)) return;
  tx.update('node', {
    ...rest,
    status,
    ...defined({ description }),
    ...(networkProblems.length === 0 ? {} : { networkProblems }),
    ...defined({ readmission, tunnel }),
  });
}

function keepEncryption(tx: Transaction, nodeId: string, reached: Pick<TunnelReport, 'step' | 'turn'>): void {
  const [cluster, dataPath] = [tx.cluster(), findEncryptionToRestore(tx, nodeId, reached)];
  if (cluster !== undefined && dataPath !== undefined) tx.update('cluster', { ...cluster, dataPath });
}

/**
 * Returns the report, or an obstacle in its place if it names another node's tunnel key. Peers tell
 * nodes apart by their keys, so a node that named the key of another could cut that node off.
 */
function withOwnKey(tx: Transaction, node: Node, report: TunnelReport | undefined): TunnelReport | undefined {
  if (report?.key === undefined || report.key === node.tunnel?.key) return report;
  if (![...tx.list('node')].some(({ tunnel }) => tunnel?.key === report.key)) return report;
  const obstacle =
    'it has the tunnel key of another node: delete network/tunnel.key in its data directory, and restart it';
  return { step: report.step, turn: report.turn, obstacle };
}

function same(
  [status, ...others]: readonly [NodeStatus, ...unknown[]],
  [storedStatus, ...stored]: readonly [NodeStatus, ...unknown[]],
): boolean {
  const sameStatus = (['state', 'message', 'addr', 'braked', 'isOutdated'] as const).every(
    (key) => status[key] === storedStatus[key],
  );
  return (
    sameStatus && JSON.stringify([status.cloneAddrs, others]) === JSON.stringify([storedStatus.cloneAddrs, stored])
  );
}
