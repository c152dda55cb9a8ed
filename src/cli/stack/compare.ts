/** Keeps a deploy from hiding the files that a service has now. */

import type { Client } from '../../client/index.ts';
import { shellWord } from '../../client/ssh-login.ts';
import { groupBy } from '../../lib/group-by.ts';
import { printable } from '../../lib/text.ts';
import { packedLabel } from '../../model/packed-files.ts';
import { PathError } from '../../stack/location.ts';
import { type ClusterFacts, mountLine } from '../../stack/mounts/choose.ts';
import {
  findUncovered,
  holdingText,
  isData,
  lineToKeep,
  mayHaveFiles,
  type Succession,
  successions,
  type Uncovering,
} from '../../stack/mounts/holdings.ts';
import type { Settled } from '../../stack/mounts/replace.ts';
import type { MountSource } from '../../stack/mounts/sources.ts';
import { cleanTarget } from '../../stack/names.ts';
import type { Notice } from '../../stack/notices.ts';
import { refusals } from '../../stack/refusals.ts';
import type { StackSource } from './plan.ts';

export interface Mounts {
  readonly cluster: ClusterFacts;
  readonly sources: readonly MountSource[];
  /** Without those that are refused. */
  readonly settled: ReadonlyMap<MountSource, Settled>;
}

export interface Comparison {
  readonly stops: ReadonlyMap<MountSource, string>;
  readonly notices: readonly Notice[];
}

interface Stop extends Succession {
  readonly source: MountSource;
}

/** What the user has chosen gets a warning, and what merely follows from a path a stop. */
export async function compareMounts(client: Client, stack: StackSource, mounts: Mounts): Promise<Comparison> {
  const stops: Stop[] = [];
  const notices: Notice[] = [];
  const keeping = (one: Succession) => lineToKeep(one, stack.stack, stack.loaded.file);
  const uncovered = findUncovered(stack.plan.services, mounts.cluster);
  for (const one of uncovered) stack.loaded.refuse(explainUncovering(one, keeping(one)));
  for (const one of successions(stack.plan.services, mounts.cluster)) {
    const { key, now, next } = one;
    if (uncovered.some((other) => other.key === key && other.next.Target === next.Target)) continue;
    const source = unchosenSource(one, mounts.sources);
    if (source !== undefined && (await bringsNothing(client, one, mounts.settled.get(source), mounts.cluster)))
      stops.push({ ...one, source });
    else if (isData(now)) {
      const text = `services.${key}: ${next.Target} gets ${holdingText(next)} in place of ${holdingText(now)}, whose files stay there unused. To go back, write:`;
      notices.push({ kind: 'other-data', text: printable(text) + keeping(one), services: [key] });
    }
  }
  const texts = [...groupBy(stops, ({ source }) => source.path).values()].flatMap((all) =>
    all.slice(0, 1).map(({ now, source }) => {
      const settled = mounts.settled.get(source);
      const onward = `\n    - ${mountLine(source.uses[0], settled?.kind === 'files' ? 'files' : 'volume')}  # it goes on without them`;
      const kept = all.filter((one) => one.now.Type !== 'files').map(keeping);
      const remedy = settled?.submodules?.length ? 'Run "git submodule update --init"' : 'Restore them';
      const text =
        now.Type === 'files'
          ? refusals.replacesUpload(remedy, onward)
          : refusals.replacesData(holdingText(now), kept.join('') + onward);
      return [source, text] as const;
    }),
  );
  return { stops: new Map(texts), notices };
}

function explainUncovering({ key, service, now, next, others }: Uncovering, keeping: string): PathError {
  const flags = others.map(({ Type, Source = '', Target }) =>
    Type === 'files' ? `--secret-rm ${shellWord(Source)}` : `--mount-rm ${shellWord(Target)}`,
  );
  const command = printable(`tscluster service update ${flags.join(' ')} ${service}`);
  const line = now.Source && now.Type !== 'files' ? keeping : '';
  const text = refusals.uncovers(holdingText(now), holdingText(next), command, line);
  return new PathError(['services', key, 'volumes'], `: ${next.Target} ${text}`);
}

/** The relative mount of that target, unless `x-mount` says what it is. */
function unchosenSource({ key, next }: Succession, sources: readonly MountSource[]): MountSource | undefined {
  return sources.find(
    ({ uses, isRelative }) =>
      isRelative &&
      uses.some((one) => one.key === key && cleanTarget(one.use.target) === next.Target) &&
      !uses.some((one) => one.use['x-mount']),
  );
}

async function bringsNothing(
  client: Client,
  { now, next }: Succession,
  settled: Settled | undefined,
  cluster: ClusterFacts,
): Promise<boolean> {
  // It is refused anyway, but the lines of that refusal would all leave the data behind.
  if (settled === undefined) return now.Type !== 'files';
  if (settled.kind === 'volume') return !cluster.volumes.has(settled.source.name);
  if (settled.kind === 'bind') return isData(now) && !mayHaveFiles(next, cluster);
  if (settled.content !== 'empty folder' || settled.archive === undefined) return false;
  if (now.Type !== 'files') return true;
  // Only the leader knows whether the stored upload is just as empty.
  const Data = settled.archive.toString('base64');
  const secret = { Name: now.Source ?? '', Labels: { [packedLabel]: settled.source.relative }, Data };
  const { outdated = [] } = await client.checkPlan({ secrets: [secret] });
  return outdated.length > 0;
}
