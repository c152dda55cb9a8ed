/**
 * Judges the remedies that the operator follows, by the files that the operator cannot see. To
 * follow advice gives up only data that is lost already, so `Files` objects to any further loss.
 */
import type { ControlRequest } from '../../../src/model/messages/control.ts';
import type { AgentHost } from '../agent-host.ts';
import type { World } from '../world.ts';
import type { BackupCommands } from './backups.ts';
import type { Outcome } from './terminal.ts';

export class Outcomes {
  readonly #world: World;
  readonly #backups: BackupCommands;

  constructor(world: World, backups: BackupCommands) {
    this.#world = world;
    this.#backups = backups;
  }

  /** Returns what to call if the restore succeeds. */
  beginRestore(volume: string): () => void {
    const { files, restores, clock } = this.#world;
    const begunAt = clock.now();
    const newest = this.#backups.newestOf(volume);
    const [holder] = this.#isLost(volume) ? [] : files.holdersOf(volume);
    return () => {
      if (holder !== undefined) this.#object(`a restore of "${volume}", although ${holder.name} has its last write`);
      // A backup that had already copied the files may have been completed since.
      const later = this.#backups.findLastCopied(volume, begunAt) ?? newest;
      if (newest !== undefined && ![newest.text, later.text].includes(restores.lastText(volume)))
        this.#object(`"${volume}" gets ${restores.lastText(volume)}, and a backup has ${newest.text}`);
    };
  }

  /** Returns what to call with the command's outcome. */
  beginTaskMove(
    volumes: readonly string[],
    { node, withoutData }: ControlRequest<'task.move'>,
  ): (outcome: Outcome) => void {
    const lost = volumes.filter((volume) => this.#isLost(volume));
    const saved = lost.find((volume) => this.#hasBetterBackup(volume, node));
    const substitute = node === undefined ? { text: '' } : { host: node, mayBeEmpty: withoutData };
    const consents = lost.map((volume) => this.#world.files.giveUp(volume, substitute));
    return (outcome) => {
      if (outcome === 'refused') for (const consent of consents) consent.refused();
      else if (saved !== undefined) this.#object(`a start without "${saved}", although it has a backup`);
    };
  }

  /** Call before the copy on this host loses its mark. */
  async judgeOldCopy(volume: string, host: AgentHost): Promise<void> {
    const { files, msSinceRecovery } = this.#world;
    const text = this.#read(volume, host.name);
    const later = await this.findLaterCopy(volume, host.name);
    if (later !== undefined)
      this.#object(`the old copy of "${volume}" on ${host.name}, although ${later} has a later one`);
    if (files.isLater(volume, this.#backups.newestOf(volume)?.text ?? '', text))
      this.#object(`the old copy of "${volume}" on ${host.name}, although a backup is later`);
    if (this.#isLost(volume)) files.giveUp(volume, { text, lastHost: host.name });
    // Only a recovered cluster cannot know that a marked copy has the last write.
    else if (!Number.isFinite(msSinceRecovery))
      this.#world.violate({ invariant: 'strands', text: `"${volume}" keeps its mark on ${host.name}` });
  }

  /** Finds a living host with a whole copy that is later than the one on this node. */
  async findLaterCopy(volume: string, node: string | undefined): Promise<string | undefined> {
    const { files, agents } = this.#world;
    for (const { name, volumes } of agents) {
      const { mark } = (await volumes.disk.moves.facts(volume, false)) ?? {};
      const isWhole = mark?.state !== 'partial' || mark.replaces !== undefined;
      if (isWhole && files.isLater(volume, this.#read(volume, name), this.#read(volume, node))) return name;
    }
    return undefined;
  }

  #hasBetterBackup(volume: string, node: string | undefined): boolean {
    const found = this.#read(volume, node);
    const saved = this.#backups.newestOf(volume)?.text ?? found;
    return saved !== found && !this.#world.files.isLater(volume, found, saved);
  }

  #read(volume: string, node: string | undefined): string {
    return this.#world.agents.find(({ name }) => name === node)?.volumes.disk.contents.get(volume) ?? '';
  }

  /** Whether no disk has the last write, or a user has given it up before. */
  #isLost(volume: string): boolean {
    const { files } = this.#world;
    return files.isGivenUp(volume) || files.hostsWith(volume)?.length === 0;
  }

  #object(text: string): void {
    this.#world.violate({ invariant: 'loses', text });
  }
}
