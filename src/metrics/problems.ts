/** The list of problems, for alerts. A problem's text is no label, because texts change. */

import type { Problem } from '../model/problem.ts';
import { gauge, type Sample } from './text.ts';

const seriesMax = 1_000;

export function problemMetrics(problems: readonly Problem[]): string {
  const labels = problems.map(({ code, level, subject }) => ({
    code,
    level,
    kind: subject.kind,
    subject: subject.name,
  }));
  const samples = [...Map.groupBy(labels, (one) => JSON.stringify(one)).values()].map(
    (same): Sample => [{ ...same[0] }, same.length],
  );
  return gauge('tscluster_problems', 'Problems that "tscluster doctor" explains.', samples.slice(0, seriesMax));
}
