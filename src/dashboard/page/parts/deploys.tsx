/** The history of a stack, in the words of `stack history`, and the command that rolls it back. */

import { type HistoryRow, listHistoryRows } from '../../../presentation/deploy-text.ts';
import type { Level } from '../../../presentation/health.ts';
import type { ServiceRow } from '../../../presentation/state.ts';
import { useAbout, useCall, useTick } from '../hooks.ts';
import { CallError, Section } from './basics.tsx';
import { Command } from './commands.tsx';
import { Table } from './table.tsx';

/** The leader judges a deploy after its monitor period, which no event tells. */
const refreshMs = 5_000;

function rateOutcome({ deploy }: HistoryRow): Level {
  if (deploy === undefined) return 'idle';
  if (deploy.Outcome === 'unfinished') return deploy.IsPresent ? 'busy' : 'idle';
  return deploy.Outcome === 'worked' ? 'ok' : 'critical';
}

export function Deploys({ stack, services }: { stack: string; services: readonly ServiceRow[] }) {
  const { data: deploys = [], error } = useCall('deploys', { stack }, JSON.stringify([services, useTick(refreshMs)]));
  const canChange = useAbout()?.canChange === true;
  if (deploys.length === 0) return <CallError text={error} />;
  const rows = listHistoryRows(deploys);
  // The command is shown only for a plain name. The name comes from a label, which may hold
  // anything, and the command is pasted into a shell.
  const target = canChange && /^\w[\w.-]*$/.test(stack) ? deploys.find(({ IsOffered }) => IsOffered) : undefined;
  return (
    <>
      <Section title="History">
        <Table
          label="Deploys"
          rows={rows.map((row) => ({ ...row, id: `${row.number}` }))}
          columns={{
            Deploy: ({ id, deploy }) => ({ text: id, order: deploy?.Number ?? Number.MAX_SAFE_INTEGER }),
            Status: ({ status }) => status,
            Outcome: (row) => ({ text: row.outcome, level: rateOutcome(row) }),
            ...(rows.some(({ commit }) => commit) && { Commit: ({ commit }: HistoryRow) => commit }),
            By: ({ by }) => by,
            Created: ({ at }) => ({ text: '', at: Date.parse(at) }),
          }}
        />
      </Section>
      {target && (
        <Section title={`Roll back to deploy ${target.Number}`} note="In your terminal">
          <Command run={`tscluster stack rollback ${stack}`} />
        </Section>
      )}
    </>
  );
}
