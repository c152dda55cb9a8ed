/** One run: the volumes, the pushed images, and last the state, which is the manifest. */

import { sleep } from '../../lib/clock.ts';
import { ClusterError, isKind, messageOf } from '../../lib/errors.ts';
import { listed } from '../../lib/listed.ts';
import { unlessStalled } from '../../lib/stall.ts';
import { humanSize, plural } from '../../lib/text.ts';
import { backupSettings } from '../../model/backup-settings.ts';
import type { NodeStream } from '../../model/messages/node-stream.ts';
import type { Node } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { asSaved, backupModeOf, groupsToSave, presentFolderOf } from '../../tasks/backups.ts';
import { defectOf, folderOn } from '../../tasks/claims.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { refuseDuring, type VolumeWork, workOn } from '../../tasks/volume-work.ts';
import { noteUnlessDeleted } from '../store/backups.ts';
import type { PartNote, RunWriter, VolumeNote } from './catalogue.ts';
import { type Work, waitUntil } from './job.ts';
import { brokenStream, withNodeStream } from './node-stream.ts';
import type { Snapshot } from './repository.ts';
import { packState } from './state-archive.ts';

/** A task that has to stop ends the pause, as in any deploy. */
const retry = { times: 3, afterMs: 5_000 };
const otherWorkLimitMs = 10 * 60_000;

/** It ends the run: more pauses would be for nothing. Any other error fails only its volumes. */
class RepositoryFailure extends Error {}

export class Saving {
  readonly #work: Work;
  readonly #writer: RunWriter;
  readonly #parts: PartNote[] = [];
  readonly #volumes: VolumeNote[] = [];
  /** Each folder that has had its turn, by node and name. */
  readonly #tried = new Set<string>();
  #begunParts = 0;
  #failed = 0;

  constructor(work: Work, writer: RunWriter) {
    this.#work = work;
    this.#writer = writer;
  }

  /** Resolves when the manifest is written. The job has the failures of what it lacks. */
  async run(): Promise<void> {
    const { store, clock, job, images, confirmLead } = this.#work;
    // Until none is left, because a volume may move to a node that has had its turn.
    for (let next = this.#nextNode(); next !== undefined; next = this.#nextNode()) {
      const { node, groups } = next;
      for (const names of groups) {
        for (const name of names) this.#tried.add(`${node.id} ${name}`);
        await this.#attempt(`${listed(names)} on node ${hostnameOf(node)}`, names.length, () =>
          this.#saveGroup(node.id, names),
        );
      }
    }
    for (const saved of [...store.view.list('backup')].flatMap(({ folders }) => folders))
      if (presentFolderOf(store.view, saved) === undefined)
        job.lines.push(`skipped ${saved.volume}: no node has it, and its last backup stays`);
    // Before the state is read, so that a cluster from it starts none of these empty.
    await store.batch(this.#volumes, noteUnlessDeleted);
    const imageIds = [...store.view.list('image')].map(({ id }) => id);
    const state = await packState(store, clock.now());
    if (images !== undefined && imageIds.length > 0)
      await this.#attempt('the pushed images', 1, () => this.#saveImages(images, imageIds));
    await confirmLead();
    job.begin('saving the state of the cluster');
    await this.#upload(this.#writer.manifest(this.#parts, this.#failed), state);
    job.lines.push(`saved the state of the cluster: ${humanSize(job.bytes)}`);
  }

  /** A group that has gained a volume gets a second turn. */
  #nextNode(): { node: Node; groups: readonly (readonly string[])[] } | undefined {
    const { view } = this.#work.store;
    for (const node of view.list('node')) {
      const isDue = (name: string) => !this.#tried.has(`${node.id} ${name}`);
      const groups = groupsToSave(view, node).filter((names) => names.some(isDue));
      if (groups.length > 0) return { node, groups };
    }
    return undefined;
  }

  async #attempt(what: string, count: number, save: () => Promise<void>): Promise<void> {
    const { clock, job, signal } = this.#work;
    for (let tries = 1; ; tries++) {
      try {
        return await save();
      } catch (error) {
        signal.throwIfAborted();
        if (error instanceof RepositoryFailure) throw error;
        if (!isKind(error, 'conflict') || tries === retry.times) {
          this.#failed += count;
          return void job.failures.push(`cannot save ${what}: ${messageOf(error)}`);
        }
      }
      await sleep(clock, retry.afterMs, signal);
    }
  }

  /**
   * The manifest names all of the group or none, so the newest backups of a task are of one moment.
   */
  async #saveGroup(nodeId: string, names: readonly string[]): Promise<void> {
    const { store, job } = this.#work;
    await this.#waitForOtherWork(nodeId, names);
    const { notes, isLive } = await this.#describe(nodeId, names);
    if (notes.length === 0) return;
    const pauseLimitMs = backupSettings.backupPause.read(store.view.cluster()?.spec.Labels);
    const wanted = notes.map(({ volume }) => volume);
    job.begin(`copying ${listed(wanted)} on node ${notes[0]?.hostname}`);
    const saved = await withNodeStream(this.#work, nodeId, async (stream) => {
      stream.widen(this.#work.clock);
      stream.send({ kind: 'saveVolumes', names: wanted, isLive, pauseLimitMs });
      const pausedMs = await this.#untilCopied(stream);
      const chunks = stream.chunks();
      const parts: (PartNote & { readonly note: VolumeNote })[] = [];
      for (const note of notes) {
        const part = ++this.#begunParts;
        job.begin(`saving ${note.volume}`);
        await this.#upload(this.#writer.volume(part, note), nextArchive(chunks));
        parts.push({ part, bytes: job.bytes, pausedMs, note });
      }
      return parts;
    });
    for (const { note, ...part } of saved) {
      this.#parts.push(part);
      this.#volumes.push(note);
      const pause = isLive ? 'not paused' : `paused for ${(part.pausedMs / 1000).toFixed(1)} s`;
      job.lines.push(`saved ${note.volume} from node ${note.hostname}: ${humanSize(part.bytes)}, ${pause}`);
    }
  }

  /** The end of a move takes seconds or minutes, and the next run is a day away. */
  async #waitForOtherWork(nodeId: string, names: readonly string[]): Promise<void> {
    const { store, job } = this.#work;
    const find = () => names.flatMap((name) => workInTheWay(store.view, name, nodeId)).find((one) => !one.deadNode);
    const first = find();
    if (first === undefined) return;
    job.begin(`waiting while the cluster is ${first.text}`);
    if (!(await waitUntil(this.#work, otherWorkLimitMs, () => find() === undefined)))
      throw refused(`the cluster is still ${(find() ?? first).text}`);
  }

  /** Leaves out what was deleted or has moved since the run began. */
  async #describe(nodeId: string, names: readonly string[]): Promise<{ notes: VolumeNote[]; isLive: boolean }> {
    const { store, ask } = this.#work;
    const { view } = store;
    if (view.get('node', nodeId)?.status.state === 'down') throw refused('the node is down');
    const known = (await ask(nodeId, { kind: 'listVolumes', withSizes: false }))?.volumes;
    const node = view.get('node', nodeId);
    if (node === undefined || known === undefined) throw refused('the node does not answer');
    const found = names.flatMap((name) => {
      const folder = folderOn(view, node, name);
      const [saved, facts] = [asSaved(folder), known.find((one) => one.name === name)];
      const mode = backupModeOf(view, folder, facts?.labels);
      if (saved === undefined) this.#tried.delete(`${nodeId} ${name}`); // it may come back
      if (saved === undefined || mode === 'false') return [];
      refuseDuring(workInTheWay(view, name, nodeId));
      if (facts === undefined || defectOf(view, folder) !== undefined)
        throw refused(`the node does not have the current files of ${name}`);
      return { mode, note: { ...saved, createdAt: facts.createdAt, hostname: hostnameOf(node), labels: facts.labels } };
    });
    return { notes: found.map(({ note }) => note), isLive: found.every(({ mode }) => mode === 'live') };
  }

  /** Returns the length of the pause. */
  #untilCopied(stream: NodeStream): Promise<number> {
    return unlessStalled(this.#work.clock, 'the copy', async (onProgress) => {
      for await (const message of stream.messages()) {
        if (message.kind !== 'copied') onProgress();
        else {
          stream.onMessage(() => {});
          return message.pausedMs;
        }
      }
      throw brokenStream();
    });
  }

  async #saveImages(images: NonNullable<Work['images']>, ids: readonly string[]): Promise<void> {
    const { job, store } = this.#work;
    const lacking = (await images.lacking()).filter((id) => ids.includes(id));
    const held = ids.filter((id) => !lacking.includes(id));
    const part = ++this.#begunParts;
    job.begin('saving the pushed images');
    await this.#upload(this.#writer.images(part), images.pack(held));
    this.#parts.push({ part, bytes: job.bytes, pausedMs: 0 });
    job.lines.push(`saved ${plural(held.length, 'pushed image')}: ${humanSize(job.bytes)}`);
    const names = lacking.flatMap((id) => store.view.get('image', id)?.repository ?? []);
    if (names.length > 0) throw refused(`the leader has no copy of ${listed(names)}: see "tscluster image ls"`);
  }

  async #upload(header: Omit<Snapshot, 'id'>, source: AsyncIterable<Uint8Array>): Promise<void> {
    const { repository, job, signal } = this.#work;
    let hasSourceFailed = false;
    async function* watched(): AsyncGenerator<Uint8Array> {
      try {
        yield* job.counted(source);
      } catch (error) {
        hasSourceFailed = true;
        throw error;
      }
    }
    await repository.save(header, watched(), signal).catch((cause: unknown) => {
      throw hasSourceFailed ? cause : new RepositoryFailure(messageOf(cause), { cause });
    });
  }
}

/** The first copy of a move leaves the files alone. */
function workInTheWay(view: ClusterView, volume: string, nodeId: string): readonly VolumeWork[] {
  return workOn(view, volume, nodeId).filter(({ move }) => move?.phase !== 'copying');
}

/** Empty bytes end each archive. The node sends them only after a whole one. */
async function* nextArchive(chunks: ReturnType<NodeStream['chunks']>): AsyncGenerator<Uint8Array> {
  for (;;) {
    const next = await chunks.next();
    if (next.done === true) throw brokenStream();
    if (next.value.bytes.length === 0) return;
    yield next.value.bytes;
  }
}

function refused(message: string): ClusterError {
  return new ClusterError('failed_precondition', message);
}
