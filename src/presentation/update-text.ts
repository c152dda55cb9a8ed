import type { ApiRevision, ApiService } from '../model/messages/api-types.ts';
import { showChange } from '../model/services/change-text.ts';
import { diffSpecs } from '../model/services/spec-diff.ts';
import type { ServiceSpec } from '../model/spec.ts';

const words: Readonly<Record<string, string>> = {
  paused: 'paused',
  rollback_started: 'rolling back',
  rollback_paused: 'rollback paused',
  rollback_completed: 'rolled back',
};

/**
 * Gives people the usual words for an update's state or a revision's outcome. Programs compare the
 * text as it is.
 */
export function rewordState(text: string): string {
  return text.replace('taken back', 'cancelled').replace('overtaken', 'superseded');
}

/** Names the state of the service's last update. Returns an empty string if that has completed. */
function nameUpdateState({ UpdateStatus, ServiceStatus, Stopped }: ApiService): string {
  const { Held, IsSetAside } = ServiceStatus ?? {};
  if (IsSetAside) return 'taken back';
  if (Held?.HasFailed) return `held by a ${Held.Dependency === undefined ? 'migration' : 'dependency'}`;
  // Held code is in the spec before its update has a status.
  if (!Stopped && (UpdateStatus?.State === 'updating' || Held !== undefined)) return 'updating';
  return words[UpdateStatus?.State ?? ''] ?? '';
}

/** Describes the service's last update, unless that has completed: `paused`, `updating 1/4`. */
export function updateText(service: ApiService): string {
  const state = nameUpdateState(service);
  const { UpdatedTasks, DesiredTasks } = service.ServiceStatus ?? {};
  return state === 'updating' && UpdatedTasks !== undefined ? `${state} ${UpdatedTasks}/${DesiredTasks}` : state;
}

/** Counts the updates that have not completed: `1 paused, 2 rolled back`. */
export function updatesText(services: readonly ApiService[]): string {
  const texts = services.map(nameUpdateState).filter(Boolean).sort();
  return [...new Set(texts)].map((text) => `${texts.filter((other) => other === text).length} ${text}`).join(', ');
}

/** Returns a revision's spec with the size that its author gave it. */
export function getOriginalSpec({ Spec, Scaling }: ApiRevision): ServiceSpec {
  return Scaling === undefined ? Spec : { ...Spec, Mode: Scaling.From };
}

/**
 * Describes the scaling since a revision was made, which is not its author's work. `formatTime`
 * words the time of the last one.
 */
export function describeScaling(revision: ApiRevision, formatTime: (time: string) => string): readonly string[] {
  const { Spec, Scaling } = revision;
  if (Scaling === undefined) return [];
  const last = `last${Scaling.By === undefined ? '' : ` by ${Scaling.By},`} ${formatTime(Scaling.At)}`;
  return diffSpecs(getOriginalSpec(revision), Spec).map((change) => `later ${showChange(change, {}).Text} (${last})`);
}

export function outcomeText({ IsRollback, StillRuns, Outcome = '' }: ApiRevision): string {
  return `${IsRollback ? 'rollback, ' : ''}${Outcome}${StillRuns ? ', still runs' : ''}`;
}

/**
 * Shortens a commit's hash, and keeps `-dirty`. Returns an empty string if the commit is not known.
 */
export function shortenCommit(commit = ''): string {
  return commit.replace(/^(\w{8})\w+/, '$1');
}

/** Adds the commit to the name of an image or a revision, if it is known. */
export function appendCommit(text: string, commit: string | undefined): string {
  return commit === undefined ? text : `${text}, commit ${shortenCommit(commit)}`;
}
