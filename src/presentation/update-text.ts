import { listed } from '../lib/listed.ts';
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

/**
 * Returns what the service's next update waits for, or else its tasks. A wait for a start ends a
 * command, but has not failed.
 */
export function getWait({ ServiceStatus }: ApiService): NonNullable<ApiService['ServiceStatus']>['Queued'] {
  const wait = ServiceStatus?.Queued ?? ServiceStatus?.Held;
  return wait?.NeedsStart ? { ...wait, HasFailed: false } : wait;
}

/** Names the state of the service's last update. Returns an empty string if that has completed. */
function nameUpdateState(service: ApiService): string {
  const { UpdateStatus, ServiceStatus, Stopped } = service;
  const wait = getWait(service);
  if (wait?.HasFailed === false) return 'waiting';
  if (ServiceStatus?.IsSetAside) return 'taken back';
  if (!Stopped && UpdateStatus?.State === 'updating') return 'updating';
  const state = UpdateStatus?.State ?? '';
  return wait === undefined || state.endsWith('paused') ? (words[state] ?? '') : 'dropped';
}

/**
 * Says what the services wait for, in one sentence for each reason. A wait that has failed is left
 * out, because it is a problem. The services must have their status.
 */
export function describeWaits(services: readonly ApiService[]): readonly string[] {
  const waits = services.flatMap((service) => {
    const wait = getWait(service);
    return wait?.HasFailed === false ? { name: service.Spec.Name, reason: wait.Message } : [];
  });
  return [...Map.groupBy(waits, ({ reason }) => reason)].map(
    ([reason, same]) => `${listed(same.map(({ name }) => name))} ${same.length > 1 ? 'wait' : 'waits'}: ${reason}`,
  );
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

export function outcomeText({ IsRollback, Outcome = '' }: Pick<ApiRevision, 'IsRollback' | 'Outcome'>): string {
  return `${IsRollback ? 'rollback, ' : ''}${Outcome}`;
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
