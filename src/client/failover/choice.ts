/** Decides which of several addresses a client uses. design/client.md has the reasons. */

/** What is known of one address. */
export interface AddressStatus {
  readonly state:
    | 'unasked'
    | 'silent'
    | 'greeted' // its sshd has answered, and the user's agent may be asking for consent
    | 'logged-in' // its daemon has yet to answer
    | 'needs-user' // its login waits for a turn at the terminal
    | 'with-user'
    | 'unreachable'
    | 'no-manager'
    | 'no-quorum'
    | 'rehearsal'
    | 'ready';
  readonly clusterId?: string | undefined;
  readonly nodeId?: string;
  readonly error?: unknown;
  /** When the address last answered, counted like `Situation.elapsedMs`. */
  readonly answeredMs?: number;
}

export interface Situation {
  readonly statuses: readonly AddressStatus[];
  /**
   * The index of the address that the client uses. Undefined if the client has not used any yet.
   */
  readonly current: number | undefined;
  /** The cluster that the client has used. */
  readonly clusterId: string | undefined;
  /** How long the search has taken, without the time that the user has needed. */
  readonly elapsedMs: number;
}

export type Step =
  | { readonly action: 'wait' | 'ask-all' | 'give-up' | 'refuse-clusters' }
  | { readonly action: 'use' | 'prompt'; readonly index: number };

/**
 * When the preferred address has been silent for `askMs`, the others are asked. After `leaveMs`,
 * they may be used.
 */
const patience = { first: { askMs: 1_000, leaveMs: 1_500 }, current: { askMs: 2_000, leaveMs: 3_000 } };
/** How long a good answer waits for further answers, which may show a second cluster. */
const comparisonMs = { preferred: 200, other: 500 };
/**
 * How long, at least, the client waits for a manager with quorum before it settles for a daemon
 * without.
 */
const waitForQuorumMs = 3_000;
/** How long a login that has reached this stage keeps further hosts from troubling the user. */
const stageMs = { greeted: 20_000, 'logged-in': 2_500 };
const silenceLimitMs = 30_000;
/** sshd's default `LoginGraceTime`. */
const loginLimitMs = 120_000;

/** Whether an address may still answer without a turn at the terminal. */
export function isAwaited({ state }: AddressStatus): boolean {
  return state === 'silent' || state === 'greeted' || state === 'logged-in';
}

function isAdvancing({ state, answeredMs = 0 }: AddressStatus, elapsedMs: number): boolean {
  return (state === 'greeted' || state === 'logged-in') && elapsedMs < answeredMs + stageMs[state];
}

function mayStillAnswer(status: AddressStatus, elapsedMs: number): boolean {
  const limitMs = status.state === 'greeted' ? loginLimitMs : silenceLimitMs;
  return isAwaited(status) && elapsedMs < (status.answeredMs ?? 0) + limitMs;
}

export function chooseStep(situation: Situation): Step {
  const { statuses, current, elapsedMs } = situation;
  const find = (wanted: AddressStatus['state']) => statuses.findIndex(({ state }) => state === wanted);
  if (find('with-user') >= 0) return { action: 'wait' };
  if (countClusters(situation) > 1) return { action: 'refuse-clusters' };

  const preferred = current ?? 0;
  const state = statuses[preferred]?.state;
  const { askMs, leaveMs } = current === undefined ? patience.first : patience.current;
  const advancing = statuses.map((status) => isAdvancing(status, elapsedMs));
  if (state === 'ready') return useAfter(situation, preferred, comparisonMs.preferred);
  if (state === 'needs-user') return { action: 'prompt', index: preferred };
  if (advancing[preferred] || (state === 'silent' && elapsedMs < askMs)) return { action: 'wait' };
  if (find('unasked') >= 0) return { action: 'ask-all' };
  if (state === 'silent' && elapsedMs < leaveMs) return { action: 'wait' };
  if (find('ready') >= 0) return useAfter(situation, find('ready'), comparisonMs.other);
  if (advancing.includes(true)) return { action: 'wait' };
  if (find('needs-user') >= 0) return { action: 'prompt', index: find('needs-user') };

  const indexWithoutQuorum =
    find('rehearsal') === 0 ? 0 : [find('no-quorum'), find('no-manager')].find((index) => index >= 0);
  // Where one login is slow, the others are too.
  if (indexWithoutQuorum !== undefined)
    return useAfter(situation, indexWithoutQuorum, waitForQuorumMs + (statuses[indexWithoutQuorum]?.answeredMs ?? 0));
  return { action: statuses.some((status) => mayStillAnswer(status, elapsedMs)) ? 'wait' : 'give-up' };
}

/**
 * Uses an address, but first lets the silent addresses have `waitMs` more time than that address
 * took to answer.
 */
function useAfter({ statuses, elapsedMs }: Situation, index: number, waitMs: number): Step {
  const isEarly = elapsedMs < (statuses[index]?.answeredMs ?? 0) + waitMs;
  return isEarly && statuses.some(isAwaited) ? { action: 'wait' } : { action: 'use', index };
}

/**
 * Counts the clusters that the addresses lead to. A rehearsal counts only at the first address,
 * because a rehearsal at another address would never be used.
 */
function countClusters({ statuses, clusterId }: Situation): number {
  const counted = statuses.filter(({ state }, index) => state !== 'rehearsal' || index === 0);
  return new Set([clusterId, ...counted.map((one) => one.clusterId)].filter((id) => id !== undefined)).size;
}
