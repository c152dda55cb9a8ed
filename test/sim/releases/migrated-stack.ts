/** What the tests of migrations and their dependants share. */
import { completed, describeServer, healthy, type Rig } from './rig.ts';

export const afterMigration = { depends_on: { migrate: completed } };

/** Returns a migration. Without `restart` in `more`, the cluster retries a run that fails. */
export function describeMigration(more: object = {}) {
  return { image: 'once:1', 'x-progress-deadline': '12s', ...more };
}

/** Returns a job that is due every two minutes. */
export function describeScheduledJob(more: object = {}) {
  return { image: 'once:101', 'x-schedule': '*/2 * * * *', deploy: { mode: 'replicated-job' }, ...more };
}

/** Returns a database, its migration, and a web service and a worker that await both. */
export function describeMigratedStack(migration: object = { restart: 'no' }) {
  const depends_on = { migrate: completed, db: healthy };
  const deploy = { update_config: { monitor: '1s' } };
  return {
    db: describeServer('pg:1'),
    migrate: describeMigration({ depends_on: { db: healthy }, deploy, ...migration }),
    web: describeServer('web:1', { depends_on }),
    worker: describeServer('worker:1', { depends_on }),
  };
}

/** Returns a list that gets the image of each container that exits with 0 from now on. */
export function recordCompletions(rig: Rig): readonly string[] {
  const images: string[] = [];
  rig.observer = { noteStart: () => {}, noteCompletion: (_, image) => void images.push(image) };
  return images;
}
