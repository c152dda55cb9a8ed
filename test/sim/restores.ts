/**
 * What `volume restore` may do to files. The command gives the consent that `Files` asks for: with
 * `--force` for any files of its volume, and otherwise only for files that are out of reach.
 */
import type { BackupJob, BackupRequest } from '../../src/model/messages/backups.ts';
import type { AgentHost } from './agent-host.ts';
import type { Consent } from './files.ts';
import { checkFailure } from './violations.ts';
import type { World } from './world.ts';

/** A node that was frozen or cut off may finish an import this long after its command has failed. */
const lateMs = 20_000;
/** A host that has heard the leader for this long has got all that was sent to it before. */
const newsMs = 1_000;

interface Arrival {
  readonly volume: string;
  readonly host: string;
  readonly text: string;
  readonly hasReplaced: boolean;
  readonly consent: Consent | undefined;
  /** An earlier command has failed while it restored to that host, which may have been frozen since. */
  readonly mayBeLate: boolean;
}

interface Command {
  /** The volumes whose files it may give up. */
  readonly volumes: Set<string>;
  readonly of: 'all' | { readonly volume: string };
  readonly arrivals: Arrival[];
  endsAt: number;
}

export class Restores {
  readonly #world: World;
  #commands: readonly Command[] = [];
  /** By host: the commands that may go on, and since whose end it has heard no leader. */
  readonly #unheard = new Map<string, readonly Command[]>();
  readonly #lastTexts = new Map<string, string>();
  /** By `restoringLine`: the restores that were begun on a host, and have not arrived there. */
  readonly #unfinished = new Set<string>();
  /** Those that have arrived after their command's end, and have replaced nothing. */
  readonly #strays: Arrival[] = [];

  constructor(world: World) {
    this.#world = world;
  }

  /** The volumes that a command may be restoring now. */
  get volumes(): readonly string[] {
    return this.#commands.flatMap(({ volumes }) => [...volumes]);
  }

  /** What the last restore of the volume has unpacked. */
  lastText(volume: string): string | undefined {
    return this.#lastTexts.get(volume);
  }

  /** Call before the request is sent, and the result with its end. Undefined: the end is unknown. */
  begin(request: BackupRequest): (job: BackupJob | undefined) => void {
    if (request.kind !== 'restore' || request.of === 'images') return () => {};
    const { of, force } = request;
    const forced = of === 'all' ? this.#world.files.volumes : [of.volume];
    const command: Command = { of, volumes: new Set(force ? forced : []), arrivals: [], endsAt: Infinity };
    this.#commands = [...this.#commands, command];
    this.step();
    return (job) => {
      const mayGoOn = job === undefined || (job.Failures.length > 0 && job.Lines.length > 0);
      command.endsAt = this.#world.clock.monotonic() + (mayGoOn ? lateMs : 0);
      for (const { name } of mayGoOn ? this.#world.agents : [])
        this.#unheard.set(name, [...(this.#unheard.get(name) ?? []), command]);
      for (const line of job?.Lines ?? []) {
        const begun = /^restoring [^:]+:/.exec(line.toLowerCase())?.[0];
        const hasArrived = command.arrivals.some(({ volume, host }) => restoringLine(volume, host) === begun);
        if (begun !== undefined && !hasArrived) this.#unfinished.add(begun);
      }
      if (job !== undefined) for (const arrival of command.arrivals) this.#judge(arrival, job);
    };
  }

  /** After every step. */
  step(): void {
    for (const host of this.#unheard.keys())
      if (this.#world.contacts.getHeardMs(host) > newsMs) this.#unheard.delete(host);
    if (this.#commands.length === 0) return;
    this.#commands = this.#commands.filter(({ endsAt }) => endsAt >= this.#world.clock.monotonic());
    for (const { of, volumes } of this.#commands)
      for (const volume of of === 'all' ? this.#world.files.volumes : [of.volume])
        if (this.#isOutOfReach(volume)) volumes.add(volume);
  }

  /** A node has unpacked an archive. Without a consent, `Files` objects to the loss or to its use. */
  arrived(volume: string, text: string, host: string, hasReplaced: boolean): void {
    const asking = this.#commands.findLast(({ of }) => of === 'all' || of.volume === volume);
    if (asking !== undefined && this.#world.tokens.hasVolume(volume)) return this.#world.tokens.restored(volume);
    if (hasReplaced && asking !== undefined && !this.volumes.includes(volume)) {
      this.#world.violate({ invariant: 'overwrites', text: `"${volume}" on ${host}` });
      asking.volumes.add(volume);
    }
    const commands = [...this.#commands, ...(this.#unheard.get(host) ?? [])].filter(({ volumes }) =>
      volumes.has(volume),
    );
    const consent = commands.length > 0 ? this.#world.files.giveUp(volume, { text, lastHost: host }) : undefined;
    this.#lastTexts.set(volume, text);
    this.#world.trace(`${host} has restored "${volume}": ${text}`);
    // The leader refuses a second restore, so the oldest that has not ended is the one at work.
    const mayBeLate = this.#unfinished.delete(restoringLine(volume, host));
    const arrival = { volume, host, text, hasReplaced, consent, mayBeLate };
    if (mayBeLate && consent === undefined && !hasReplaced) this.#strays.push(arrival);
    commands.find(({ endsAt }) => endsAt === Infinity)?.arrivals.push(arrival);
  }

  /** Whether the host has an untouched copy that a failed restore has left there, as it warned. */
  hasStray(volume: string, { name, volumes }: AgentHost): boolean {
    const text = volumes.disk.contents.get(volume);
    return this.#strays.some((one) => one.volume === volume && one.host === name && one.text === text);
  }

  #judge({ volume, host, text, hasReplaced, consent, mayBeLate }: Arrival, { Lines, Failures }: BackupJob): void {
    if (Lines.some((line) => line.toLowerCase() === `restored ${volume} on node ${host}`)) {
      // A container that has written since may have been credited to an earlier restore of this archive.
      const disk = this.#world.agents.find(({ name }) => name === host)?.volumes.disk;
      if ((disk?.contents.get(volume) ?? text) === text) consent?.replaced();
      return;
    }
    if (mayBeLate && !Lines.some((line) => line.toLowerCase().startsWith(restoringLine(volume, host)))) return;
    const said = Failures.find((line) => line.toLowerCase().startsWith(`cannot restore ${volume}:`));
    if (hasReplaced && said !== undefined) checkFailure(this.#world, { volume, host, said });
  }

  #isOutOfReach(volume: string): boolean {
    const { files } = this.#world;
    const view = this.#world.leader()?.process?.store.view;
    if (view === undefined) return false;
    const isDown = ({ name }: AgentHost) => (view.get('node', name)?.status.state ?? 'down') === 'down';
    return files.isGivenUp(volume) || files.holdersOf(volume).every(isDown);
  }
}

function restoringLine(volume: string, host: string): string {
  return `restoring ${volume} on node ${host}:`;
}
