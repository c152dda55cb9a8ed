/** This node's part in the move of a volume. Every step can be repeated. */

import { channels } from '../../../lib/byte-stream.ts';
import { defined } from '../../../lib/defined.ts';
import { ClusterError, invalid, refused, toClusterError } from '../../../lib/errors.ts';
import { SerialQueues } from '../../../lib/serial-queue.ts';
import type { ManagerStream, MoveStep, Pass, TaskTryout } from '../../../model/messages/node-stream.ts';
import { hasTakenPlaceOf } from '../../../model/volumes/old-copies.ts';
import { isLocalVolume, type VolumeFacts } from '../../../model/volumes/volume.ts';
import { displayName } from '../../../tasks/name.ts';
import type { Dependencies, Executor, NodeVolumes, Transfer, VolumeMoves } from '../../executor/port.ts';
import { checkBinds } from './bind-watch.ts';

export class MoveSteps {
  /** The newest stream for each volume. */
  readonly #claims = new Map<string, { readonly stream: ManagerStream; readonly moveId: string }>();
  /**
   * The last pass of each volume's move. They are kept only in memory, because a power cut may keep
   * a write and lose its ctime. So after a restart all files are compared.
   */
  readonly #lastPasses = new Map<string, { readonly id: string; readonly moveId: string }>();
  readonly #queues = new SerialQueues<string>();

  /**
   * Carries out one step of a move. Ends the earlier step for this volume first, which may be that
   * of a deposed leader.
   */
  async serve(volumes: NodeVolumes | undefined, stream: ManagerStream, step: MoveStep): Promise<void> {
    const { name, action, isFinal } = step;
    const moves = volumes?.moves;
    if (volumes === undefined || moves === undefined) throw refused('its runtime moves no volumes');
    this.#claims.get(name)?.stream.close(new ClusterError('unavailable', 'a later step has taken over'));
    this.#claims.set(name, { stream, moveId: step.moveId });
    try {
      await this.#queues.run(name, async () => {
        const own = await moves.facts(name, action === 'send' && !isFinal);
        if (action === 'send') checkSource(own, step);
        const last = this.#lastPasses.get(name);
        const lastPass = own !== undefined && last?.moveId === step.moveId ? last.id : '';
        stream.send({ kind: 'claimed', lastPass, ...defined({ volume: own }) });
        const { value: answer } = await stream.messages().next();
        if (answer?.kind !== 'proceed' || stream.ended.aborted) return;
        this.#lastPasses.delete(name);
        if (action === 'unmark') {
          await unmark(moves, own, step);
          return stream.send({ kind: 'moved', digest: '' });
        }
        const { pass } = answer;
        if (pass === undefined) throw invalid(`the manager has named no pass for "${name}"`);
        if (action === 'receive') await makeRoom({ volumes, moves }, own, answer.volume, step);
        else if (isFinal) await moves.mark(name, { state: 'old', moveId: step.moveId });
        const digest = await moves.transfer(buildTransfer(stream, step, pass));
        if (!isFinal) this.#lastPasses.set(name, { id: pass.id, moveId: step.moveId });
        stream.send({ kind: 'moved', digest });
      });
    } finally {
      if (this.#claims.get(name)?.stream === stream) this.#claims.delete(name);
    }
  }

  /**
   * Ends the step under way of a move. Call it before the move's copy is removed, or the last files
   * would arrive without their mark.
   */
  async end(name: string, moveId: string | undefined): Promise<void> {
    this.#lastPasses.delete(name);
    const claim = this.#claims.get(name);
    if (claim === undefined || claim.moveId !== moveId) return;
    claim.stream.close(new ClusterError('unavailable', 'its copy is being removed'));
    await this.#queues.run(name, async () => {});
  }
}

interface TryoutOptions extends Pick<Dependencies, 'fromManagers'> {
  readonly executor: Pick<Executor, 'tryOut' | 'volumes'>;
}

export async function serveTryout(
  stream: ManagerStream,
  { task, auth }: TaskTryout,
  { executor, fromManagers }: TryoutOptions,
): Promise<void> {
  const dependencies = { secret: () => undefined, config: () => undefined, registryAuth: () => auth, fromManagers };
  const tried = checkBinds(executor.volumes, task.binds).then(() =>
    executor.tryOut?.(task, dependencies, stream.ended),
  );
  await tried.catch((cause: unknown) => {
    const { retryable, message } = toClusterError(cause);
    const text = `${displayName(task, undefined)} cannot run there: ${message}`;
    throw new ClusterError(retryable ? 'unavailable' : 'failed_precondition', text, { cause });
  });
  stream.send({ kind: 'exit', exitCode: 0 });
}

function checkSource(own: VolumeFacts | undefined, { name, moveId }: MoveStep): void {
  if (own === undefined || !isLocalVolume(own)) throw refused(`it has no local volume "${name}"`);
  if (own.mark !== undefined && own.mark.moveId !== moveId)
    throw refused(`its copy of "${name}" is not the current one`);
}

async function unmark(moves: VolumeMoves, own: VolumeFacts | undefined, { name, moveId }: MoveStep): Promise<void> {
  if (own === undefined || (own.mark !== undefined && own.mark.moveId !== moveId))
    throw new ClusterError('not_found', `its copy of "${name}" is gone`);
  if (own.mark !== undefined) await moves.mark(name, undefined);
}

async function makeRoom(
  { volumes, moves }: { readonly volumes: NodeVolumes; readonly moves: VolumeMoves },
  own: VolumeFacts | undefined,
  original: VolumeFacts,
  { name, moveId }: MoveStep,
): Promise<void> {
  if (own?.mark?.moveId === moveId) return;
  if (own !== undefined) {
    // The old copy of an earlier volume of this name is not overwritten, because it may be all that
    // is left of that volume.
    if (own.mark === undefined || !hasTakenPlaceOf(original, own))
      throw refused(
        `it has other files in a volume "${name}": see "tscluster volume ls", and if you do not need them, run "tscluster volume rm --node NODE ${name}"`,
      );
    if (own.mark.state === 'partial') await volumes.remove(name, own.mark.moveId, true);
  }
  const replaces = own?.mark?.state === 'old' ? own.mark.moveId : own?.mark?.replaces;
  const oldGeneration = replaces === undefined ? undefined : (own?.mark?.oldGeneration ?? own?.stamp?.generation ?? 0);
  await moves.create({ ...original, name }, { state: 'partial', moveId, ...defined({ replaces, oldGeneration }) });
}

function buildTransfer(stream: ManagerStream, { name, action, isFinal }: MoveStep, pass: Pass): Transfer {
  async function* input(): AsyncGenerator<Uint8Array> {
    for await (const { bytes } of stream.chunks()) {
      if (bytes.length === 0) return;
      yield bytes;
    }
  }
  const write = (bytes: Uint8Array) => stream.write(channels.output, bytes);
  return {
    name,
    sends: action === 'send',
    isFinal,
    changes: pass.changes,
    onProgress: () => stream.send({ kind: 'working' }),
    input: input(),
    write,
    signal: stream.ended,
  };
}
