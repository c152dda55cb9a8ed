import { ClusterError, invalid } from '../../../lib/errors.ts';
import { lookup } from '../../../model/lookup.ts';
import { openRun, withRun } from '../../../model/schedules/runs.ts';
import { jobStatusWith } from '../../../model/services/job.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import { isStopped } from '../../../model/services/stopped.ts';
import type { Handler } from '../context.ts';

/** Starts a run of a scheduled job now. The due times of the schedule stay as they are. */
export const startRun: Handler<'service.startRun'> = ({ store }, request) =>
  store.transact((tx) => {
    const service = lookup(tx, 'service', request.id);
    const { jobStatus, spec } = service;
    if (jobStatus?.schedule === undefined) throw invalid(`service ${spec.Name} has no schedule`);
    if (isStopped(service))
      throw new ClusterError(
        'conflict',
        `job ${spec.Name} is stopped: run "tscluster service start ${spec.Name}" first`,
      );
    const going = openRun(jobStatus.schedule);
    if (going !== undefined && ownLabels.runOverlap.read(spec.Labels) === 'skip') {
      const advice = 'wait for it, or end it with "service stop" and "service start"';
      throw new ClusterError('conflict', `run ${going.iteration} of ${spec.Name} has not finished: ${advice}`);
    }
    const iteration = jobStatus.iteration + 1;
    const schedule = withRun(jobStatus.schedule, { iteration, startedAt: tx.now });
    tx.update('service', { ...service, jobStatus: jobStatusWith(jobStatus, schedule) });
    return { iteration };
  });
