/** The steps of the changelog, and which of them concern a cluster. Pure. */
import { printable } from '../../lib/text.ts';
import { isExclusive } from '../../model/lease.ts';
import { oldestPeer } from '../../model/oldest-peer.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import { naturally } from '../output/text.ts';
import { isNewer, numberOf } from './plan.ts';

export interface Upgrade {
  /** The oldest version among the hosts to upgrade. */
  readonly from: string;
  readonly to: string;
  /** The version of this client, whose table ends there. */
  readonly client: string;
  /** All managers restart together. */
  readonly isPaused: boolean;
  readonly specs: readonly ServiceSpec[];
}

/**
 * A step without either test depends on files that the cluster does not have, and always applies.
 */
export interface UpgradeStep {
  readonly release: string;
  /** The step as the changelog has it, without links and emphasis, and with code in quotes. */
  readonly text: string;
  /**
   * Finds the services to name. The step applies if there is one, unless `concernsCluster` decides.
   */
  readonly concernsService?: (spec: ServiceSpec) => boolean;
  readonly concernsCluster?: (upgrade: Upgrade) => boolean;
}

/** The last release whose steps only the changelog has. */
export const lastReleaseWithoutRows = '0.10.0';

/** `test/repository/changelog.test.ts` checks that the changelog has exactly these steps. */
export const upgradeSteps: readonly UpgradeStep[] = [
  {
    release: '0.11.0',
    text: `From a release before ${oldestPeer}, plan for a pause, and upgrade each client too, also one that your CI has committed. All daemons restart together, so changes and failover pause, and exclusive services stop.`,
    concernsService: ({ Labels }) => isExclusive(Labels),
    concernsCluster: ({ isPaused }) => isPaused,
  },
];

/**
 * Lists what the owner must do or check before this upgrade, with the services that it concerns.
 */
export function listSteps(upgrade: Upgrade, steps = upgradeSteps): readonly string[] {
  const rows = steps.filter(({ release }) => isNewer(release, upgrade.from));
  return [...rows.flatMap((step) => describeStep(step, upgrade) ?? []), ...nameSections(upgrade)];
}

function describeStep({ text, concernsService, concernsCluster }: UpgradeStep, upgrade: Upgrade): string | undefined {
  if (concernsCluster?.(upgrade) === false) return undefined;
  if (concernsService === undefined)
    return concernsCluster === undefined
      ? `${text}\n  This depends on your files, which the cluster does not have.`
      : text;
  const names = upgrade.specs.filter(concernsService).map(({ Name }) => printable(Name));
  if (names.length === 0 && concernsCluster === undefined) return undefined;
  return `${text}\n  Services: ${names.sort(naturally).join(', ') || 'none'}`;
}

/** Names the sections of the changelog that the table lacks. */
function nameSections({ from, to, client }: Upgrade): readonly string[] {
  const read = 'Read "What you must do" in the changelog';
  const lines: string[] = [];
  if (isNewer(lastReleaseWithoutRows, from)) {
    // Three releases share 0.1.0, and its section has the steps between them.
    const minor = Number(from.split('.')[1]);
    const first = `0.${minor === 1 ? 1 : minor + 1}.0`;
    const sections =
      first === lastReleaseWithoutRows ? `section ${first}` : `sections ${first} to ${lastReleaseWithoutRows}`;
    lines.push(`${read}, in the ${sections}.`);
  }
  if (isNewer(to, client) && isNewer(to, from))
    lines.push(`${read} of ${numberOf(to)}, because this client knows only the steps up to ${numberOf(client)}.`);
  return lines;
}
