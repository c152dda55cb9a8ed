/** A running container of one of the applications, and the files that it sees. */
import { posix } from 'node:path';
import type { AssignedTask } from '../../../../src/model/messages/assignment.ts';
import { formatFiles, parseFiles } from '../../../../src/worker/executor/memory-files.ts';
import type { AgentHost } from '../../agent-host.ts';
import type { World } from '../../world.ts';
import { codeFiles, listFiles, postgresFolder, type Release } from './applications.ts';

/** Where a file of a container lies. */
export interface Place {
  /** `scratch` goes with the container: its own layer, or a tmpfs. */
  readonly kind: 'named' | 'anonymous' | 'bind' | 'scratch';
  /** The volume's name, or the path on the host. */
  readonly source: string;
  readonly target: string;
  /** From the root of the source. */
  readonly path: string;
  readonly isReadOnly: boolean;
  /** It is a bind that had files when the container started. */
  readonly hadFiles: boolean;
}

/** The files in each host's bound folders, by source. */
const boundFiles = new WeakMap<object, Map<string, string>>();

export class Container {
  readonly task: AssignedTask;
  readonly host: AgentHost;
  readonly release: Release;
  readonly startedAt: number;
  /** Those of the application's files, in their order. */
  readonly places: readonly Place[];
  /** Those at which an image may have a file. */
  readonly codePlaces: readonly Place[];
  readonly #world: World;
  readonly #filledBinds: ReadonlySet<string>;

  constructor(world: World, task: AssignedTask, host: AgentHost, release: Release) {
    this.#world = world;
    this.task = task;
    this.host = host;
    this.release = release;
    this.startedAt = world.clock.monotonic();
    this.#filledBinds = new Set(this.#getTexts({ kind: 'bind' }).keys());
    this.places = listFiles(release).map((file) => this.locate(file));
    this.codePlaces = codeFiles.map((file) => this.locate(file));
  }

  get name(): string {
    return `${this.task.serviceName}.${this.task.slot} (${this.task.id.slice(0, 6)} on ${this.host.name})`;
  }

  /** PostgreSQL 18 makes no new database in its own folder beside a mount at the earlier one. */
  get refusesToStart(): boolean {
    const { image, pgData } = this.release;
    if (image !== 'postgres:18' || pgData !== undefined || this.read(this.places[0]) !== '') return false;
    return this.locate(postgresFolder).target === postgresFolder;
  }

  /** Whether `place` is in a `VOLUME` of the image that hides a part of the mount with `earlier`. */
  covers(place: Place, earlier: Place): boolean {
    const isOfImage = place.kind === 'anonymous' && !this.release.mounts.some(({ target }) => target === place.target);
    return isOfImage && this.locate(posix.dirname(place.target)).source === earlier.source;
  }

  read(place: Place): string {
    return parseFiles(this.#getTexts(place)?.get(place.source)).get(place.path) ?? '';
  }

  /** Returns false if the text will not outlast the container, or cannot be written. */
  append(place: Place, text: string): boolean {
    const texts = this.#getTexts(place);
    if (texts === undefined || place.isReadOnly) return false;
    const files = new Map(parseFiles(texts.get(place.source))).set(place.path, this.read(place) + text);
    texts.set(place.source, formatFiles(files));
    if (place.kind !== 'bind') return true;
    const paths = this.#world.folders.at(this.host.volumes.disk, place.source);
    for (let path = posix.join(place.source, place.path); path.startsWith(place.source); path = posix.dirname(path))
      paths.add(path);
    return true;
  }

  /** Whether an image has put a file into the volume. */
  isFilled(place: Place): boolean {
    return place.kind === 'anonymous' && parseFiles(this.#getTexts(place).get(place.source)).has('code');
  }

  #getTexts({ kind }: Pick<Place, 'kind'>): Map<string, string> | undefined {
    const { disk } = this.host.volumes;
    if (kind === 'bind') return boundFiles.getOrInsert(disk, new Map());
    return kind === 'scratch' ? undefined : disk.contents;
  }

  locate(file: string): Place {
    const { mount, path = '' } = this.host.volumes.disk.locate(this.task, file) ?? {};
    const { Type, Source: source = '', Target: target = '/', ReadOnly: isReadOnly = false } = mount ?? {};
    const isNamed = this.release.mounts.some((one) => one.target === target && one.source);
    const kind = { volume: isNamed ? 'named' : 'anonymous', bind: 'bind' }[Type] ?? 'scratch';
    return { kind, source, target, path, isReadOnly, hadFiles: kind === 'bind' && this.#filledBinds.has(source) };
  }
}
