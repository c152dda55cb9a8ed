/** The history of a stack, in the words of `stack history`. */

import type { ApiDeploy } from '../../../model/messages/stack-history.ts';
import { describeAuthor, describeMarks, describeOutcome } from '../../../presentation/deploy-text.ts';
import type { Level } from '../../../presentation/health.ts';
import type { ServiceRow } from '../../../presentation/state.ts';
import { shortenCommit } from '../../../presentation/update-text.ts';
import { useCall, useTick } from '../hooks.ts';
import { Problem, Section } from './basics.tsx';
import { Table } from './table.tsx';

/** The leader judges a deploy after its monitor period, which no event tells. */
const refreshMs = 5_000;

function rateOutcome({ Outcome, IsPresent }: ApiDeploy): Level {
  if (Outcome === 'unfinished') return IsPresent ? 'busy' : 'idle';
  return Outcome === 'worked' ? 'ok' : 'critical';
}

export function Deploys({ stack, services }: { stack: string; services: readonly ServiceRow[] }) {
  const { data: deploys = [], error } = useCall('deploys', { stack }, JSON.stringify([services, useTick(refreshMs)]));
  if (deploys.length === 0) return <Problem text={error} />;
  return (
    <Section title="History">
      <Table
        label="Deploys"
        rows={deploys.map((deploy) => ({ ...deploy, id: `${deploy.Number}` }))}
        columns={{
          Deploy: (deploy) => ({ text: deploy.id, order: deploy.Number }),
          State: describeMarks,
          Outcome: (deploy) => ({ text: describeOutcome(deploy), level: rateOutcome(deploy) }),
          ...(deploys.some(({ Commit }) => Commit) && { Commit: ({ Commit }: ApiDeploy) => shortenCommit(Commit) }),
          By: describeAuthor,
          Created: ({ At }) => ({ text: '', at: Date.parse(At) }),
        }}
      />
    </Section>
  );
}
