/** The work on the restic repository that any manager does itself, whether it leads or not. */

import { type Clock, deadline } from '../../lib/clock.ts';
import { ClusterError, isKind, messageOf, refused } from '../../lib/errors.ts';
import { adviseOnResticEnv } from '../../model/backups/restic-advice.ts';
import { getLocalFolder, parseResticEnv, type ResticEnv, readResticEnv } from '../../model/backups/restic-env.ts';
import { newRepositoryText } from '../../model/backups/settings.ts';
import { type BackupRun, type ClusterBackups, openLimitMs } from '../../model/messages/backups.ts';
import type { ClusterView } from '../../model/view.ts';
import type { Dialer } from '../../rpc/port.ts';
import { getHostname } from '../../tasks/name.ts';
import { warnOfOtherBackups } from '../../volumes/backups/other-backups.ts';
import type { Consensus } from '../consensus.ts';
import { listRunDocuments } from './documents.ts';
import type { Repository } from './repository.ts';

export interface AccessOptions {
  readonly nodeId: string;
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly consensus: Pick<Consensus, 'members'>;
  readonly dialer: Dialer;
  readonly repositoryOf: (env: ResticEnv) => Repository;
}

export class RepositoryAccess implements ClusterBackups {
  readonly #options: AccessOptions;
  readonly #stopped = new AbortController();
  /**
   * The id of the repository that this manager has created last. The update of the cluster that
   * follows may be repeated, and the repository then still counts as new.
   */
  #madeId: string | undefined;

  constructor(options: AccessOptions) {
    this.#options = options;
  }

  stop(): void {
    this.#stopped.abort(new ClusterError('unavailable', 'this manager stops'));
  }

  async list(): Promise<readonly BackupRun[]> {
    return this.#listRuns(readResticEnv(this.#options.view), this.#stopped.signal);
  }

  async #listRuns(env: ResticEnv, signal: AbortSignal): Promise<readonly BackupRun[]> {
    const { view, repositoryOf } = this.#options;
    return listRunDocuments(await repositoryOf(env).snapshots(signal), view.cluster()?.id ?? '');
  }

  /** Opens a repository for another manager's `prepare`, and returns its id. */
  open(text: string): Promise<string> {
    return this.#options.repositoryOf(parseResticEnv(text, 'the secret')).open(this.#stopped.signal);
  }

  async prepare(text: string, what: string): Promise<readonly string[]> {
    const env = parseResticEnv(text, what);
    const { id, isNew } = await this.#openOrCreate(env);
    const made = `${newRepositoryText} ${what}, so a new, empty one was made. If you expected earlier backups there, correct RESTIC_REPOSITORY`;
    const [ofContent] = await Promise.all([
      isNew ? [made] : this.#warnOfOtherBackups(env),
      this.#openOnOthers(text, env, id),
    ]);
    return [...ofContent, ...adviseOnResticEnv(text, env)];
  }

  /**
   * Warns if the repository has backups of other clusters. If the listing fails or is slow, the
   * result is a warning too, and the repository is not refused.
   */
  async #warnOfOtherBackups(env: ResticEnv): Promise<readonly string[]> {
    const { view, clock } = this.#options;
    const ended = new AbortController();
    const listing = this.#listRuns(env, AbortSignal.any([this.#stopped.signal, ended.signal]));
    const makeLateError = () => new ClusterError('deadline', `no answer within ${openLimitMs / 1000} s`);
    try {
      return warnOfOtherBackups(view, await deadline(clock, openLimitMs, listing, makeLateError), clock.now());
    } catch (error) {
      return [`cannot tell which backups the repository holds (${messageOf(error)}): see "tscluster backups ls"`];
    } finally {
      ended.abort();
    }
  }

  async #openOnOthers(text: string, env: ResticEnv, id: string): Promise<void> {
    const { nodeId, view, consensus, dialer } = this.#options;
    const isLocal = getLocalFolder(env) !== undefined;
    const ask = async (addr: string): Promise<string | undefined> => {
      const peer = dialer.dial(addr);
      try {
        const { response } = await peer.call('backups.open', { text });
        return response.id === id ? undefined : 'it has another repository there';
      } catch (error) {
        // A manager that is down does not make a repository on a server unusable. Only for a local
        // folder must every manager answer.
        return isLocal || isKind(error, 'failed_precondition') ? messageOf(error) : undefined;
      } finally {
        peer.close();
      }
    };
    const others = consensus.members().filter((member) => member.nodeId !== nodeId);
    const answers = await Promise.all(others.map(({ addr }) => ask(addr)));
    const reasons = others.flatMap((one, at) =>
      answers[at] ? `${getHostname(view, one.nodeId)}: ${answers[at]}` : [],
    );
    if (reasons.length === 0) return;
    const advice = isLocal ? 'mount the same folder on all of them, or use a server' : 'all of them must reach it';
    throw refused(
      `not every manager opens the repository that ${getHostname(view, nodeId)} does. Any of them may lead, so ${advice}. ${reasons.join('; ')}`,
    );
  }

  /**
   * Creates the repository unless it exists, and opens it. Creating comes first, because a failed
   * opening does not show that there is no repository: restic 0.14 says so only in words, and 0.18
   * keeps asking for a missing bucket for minutes.
   */
  async #openOrCreate(env: ResticEnv): Promise<{ readonly id: string; readonly isNew: boolean }> {
    const repository = this.#options.repositoryOf(env);
    const { signal } = this.#stopped;
    const failure: unknown = await repository.create(signal).catch((error: unknown) => error);
    if (isKind(failure, 'deadline')) throw refused(`cannot open the repository: ${failure.message}`);
    const id = await repository.open(signal).catch((error: unknown) => {
      const creating = failure === undefined ? '' : `; nor create one: ${messageOf(failure)}`;
      throw refused(`cannot open the repository: ${messageOf(error)}${creating}`);
    });
    if (failure === undefined) this.#madeId = id;
    return { id, isNew: failure === undefined || (id === this.#madeId && (await repository.ids(signal)).length === 0) };
  }
}
