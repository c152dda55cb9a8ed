/** Scheduled backups: their settings, their problems, and what the repository has. */

import { capitalize, humanSize } from '../../../lib/text.ts';
import type { BackupRun } from '../../../model/messages/backups.ts';
import { formatLongestPause, formatOutcome, rateRun } from '../../../presentation/backups.ts';
import { allProblems } from '../../../presentation/health.ts';
import { sortedByName } from '../../../presentation/select.ts';
import type { ClusterState } from '../../../presentation/state.ts';
import { useAbout, useCall, useLastEvent, useTick } from '../hooks.ts';
import { Empty, Facts, Header, Problem, Section } from '../parts/basics.tsx';
import { Command, Restore } from '../parts/commands.tsx';
import { ProblemList } from '../parts/problems.tsx';
import { Table } from '../parts/table.tsx';

export function BackupsScreen({ state }: { state: ClusterState }) {
  const about = useAbout();
  const settings = about?.backups;
  return (
    <>
      <Header title="Backups" />
      {settings && (
        <section aria-label="Settings">
          <Facts facts={{ "Repository's secret": settings.secret, Schedule: settings.schedule, Keep: settings.keep }} />
        </section>
      )}
      {settings && <ProblemList problems={allProblems(state).filter(({ check }) => check === 'backups')} />}
      {about && !settings && <Setup />}
      {settings && about.canChange && <Repository key={settings.secret} />}
      {settings && !about.canChange && (
        <Empty>
          Read-only access cannot open the repository. <a href="#/volumes">Volumes</a> shows the last backup of each.
        </Empty>
      )}
    </>
  );
}

function Setup() {
  return (
    <Section title="Set up backups">
      <div class="card">
        <p>
          This cluster makes no backups. Write <code>RESTIC_REPOSITORY</code> and <code>RESTIC_PASSWORD</code> into a
          file <code>restic.env</code>, and keep a copy of it: nothing else opens the backups.
        </p>
        <Command run="tscluster secret create offsite restic.env" />
        <Command run="tscluster update --backup-to offsite" />
        <Command run="tscluster backups run" />
      </div>
    </Section>
  );
}

function Repository() {
  // The list is read only after a run and once a minute, because each call starts restic on a
  // manager.
  const lastRun = useLastEvent(({ Actor }) => ['succeeded', 'failed'].includes(Actor?.Attributes?.['backup'] ?? ''));
  const { data, error } = useCall('backups', {}, `${useTick(60_000)} ${lastRun}`);
  if (error !== undefined) return <Problem text={`The repository could not be read: ${error}`} />;
  if (data === undefined) return <Empty>Reading the repository…</Empty>;
  return (
    <>
      <Problem text={data.ofOthers} />
      <Runs runs={data.runs} />
    </>
  );
}

/** Shows this cluster's backups. `runs` come newest first. */
function Runs({ runs }: { runs: readonly BackupRun[] }) {
  if (runs.length === 0)
    return (
      <Empty>
        This cluster has no backup yet. Make the first with <code>tscluster backups run</code>
      </Empty>
    );
  return (
    <>
      <SavedVolumes runs={runs} />
      <Section title="Runs" note={runs.length}>
        <Table
          label="Runs"
          rows={runs.map((run) => ({ ...run, id: run.ID }))}
          columns={{
            ID: ({ ID }) => ID,
            Created: ({ CreatedAt }) => ({ text: '', at: Date.parse(CreatedAt) }),
            Status: (run) => ({ text: capitalize(formatOutcome(run)), level: rateRun(run) }),
            Volumes: ({ Volumes }) => `${Volumes.length}`,
            Size: ({ Size }) => ({ text: humanSize(Size), order: Size }),
            'Longest pause': ({ Volumes }) => formatLongestPause(Volumes),
          }}
        />
      </Section>
    </>
  );
}

/**
 * Lists each volume with its newest backup, including a volume that no node has any more. `runs`
 * come newest first.
 */
function SavedVolumes({ runs }: { runs: readonly BackupRun[] }) {
  const saved = runs.flatMap((run) => run.Volumes.map((volume) => ({ run, volume })));
  // Replicas can each own a volume of the same name.
  const histories = Map.groupBy(saved, ({ volume }) => `${volume.Name} ${volume.Slots}`);
  const rows = [...histories].flatMap(([id, [newest, ...earlier]]) =>
    newest ? { ...newest, id, name: newest.volume.Name, count: earlier.length + 1 } : [],
  );
  return (
    <Section title="Saved volumes" note={rows.length}>
      <Table
        label="Saved volumes"
        rows={sortedByName(rows)}
        columns={{
          Volume: ({ name }) => ({ text: name, view: <strong class="whole">{name}</strong> }),
          'Last backup': ({ run }) => ({ text: '', at: Date.parse(run.CreatedAt) }),
          Tasks: ({ volume }) => volume.Slots.join(', '),
          'From node': ({ volume }) => volume.Node,
          Size: ({ volume }) => ({ text: humanSize(volume.Size), order: volume.Size }),
          Backups: ({ count }) => `${count}`,
        }}
        action={({ name }) => <Restore volume={name} />}
      />
    </Section>
  );
}
