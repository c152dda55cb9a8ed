import type { ApiRevision, ApiService } from '../model/messages/api-types.ts';

const words: Readonly<Record<string, string>> = {
  paused: 'paused',
  rollback_started: 'rolling back',
  rollback_paused: 'rollback paused',
  rollback_completed: 'rolled back',
};

/** Says what went wrong with the service's last update. Returns an empty string if nothing did. */
export function updateText({ UpdateStatus, ServiceStatus }: ApiService): string {
  const { Held, IsSetAside } = ServiceStatus ?? {};
  if (IsSetAside) return 'taken back';
  if (Held?.HasFailed) return `held by a ${Held.Dependency === undefined ? 'migration' : 'dependency'}`;
  return words[UpdateStatus?.State ?? ''] ?? '';
}

/** Counts the updates that went wrong: `1 paused, 2 rolled back`. */
export function updatesText(services: readonly ApiService[]): string {
  const texts = services.map(updateText).filter(Boolean).sort();
  return [...new Set(texts)].map((text) => `${texts.filter((other) => other === text).length} ${text}`).join(', ');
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
