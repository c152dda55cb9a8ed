/** The runs of scheduled jobs. The store has the counts, so every manager reports the same. */
import { runOutcomes } from '../model/schedules/runs.ts';
import { stackLabel } from '../model/services/labels.ts';
import type { ClusterView } from '../model/view.ts';
import { counter, type Sample } from './text.ts';

const jobsMax = 1_000;

export function jobMetrics(view: ClusterView): string {
  const jobs = [...view.list('service')].filter(({ jobStatus }) => jobStatus?.schedule !== undefined);
  const samples = jobs.slice(0, jobsMax).flatMap(({ spec, jobStatus }) => {
    const labels = { service: spec.Name, stack: spec.Labels[stackLabel] ?? '' };
    return runOutcomes.map((outcome): Sample => [{ ...labels, outcome }, jobStatus?.schedule?.counts[outcome] ?? 0]);
  });
  return counter('tscluster_job_runs_total', 'Runs of a scheduled job, by outcome.', samples);
}
