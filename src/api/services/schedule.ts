/** Extension: the runs of a scheduled job in a service's document, and their routes. */
import type { FastifyInstance } from 'fastify';
import { defined } from '../../lib/defined.ts';
import type { ApiService } from '../../model/messages/api-types.ts';
import type { ApiRun } from '../../model/messages/schedule.ts';
import type { Service } from '../../model/objects.ts';
import { type Run, runProblemOf } from '../../model/schedules/runs.ts';
import { nextRunOf } from '../../model/schedules/schedule.ts';
import { controlOf } from '../access/rights.ts';
import { time } from '../common.ts';
import type { ApiContext } from '../context.ts';
import { pathId } from '../query.ts';

export function addScheduleHandlers(app: FastifyInstance, context: ApiContext): void {
  app.post('/tscluster/services/:id/runs', async (request, reply) => {
    const { iteration } = await controlOf(context, request).call('service.startRun', { id: pathId(request) });
    return context.respond.json(reply, { Iteration: iteration }, 201);
  });
}

export function scheduleFields(service: Service): Pick<ApiService, 'Schedule' | 'UpdateStatus'> {
  const status = service.jobStatus?.schedule;
  if (status === undefined) return {};
  const since = time(service.revisedAt ?? service.meta.createdAt);
  return {
    Schedule: {
      ...defined({ Next: optionalTime(nextRunOf(service)), Problem: runProblemOf(status) }),
      Runs: status.runs.map(convertRun).reverse(),
      Counts: status.counts,
    },
    // The update is shown as completed, because Docker's client otherwise waits for the job to
    // complete.
    UpdateStatus: { State: 'completed', StartedAt: since, CompletedAt: since, Message: 'the job runs on its schedule' },
  };
}

function convertRun({ iteration, dueAt, startedAt, end }: Run): ApiRun {
  return {
    Iteration: iteration,
    StartedAt: time(startedAt),
    Outcome: end?.outcome ?? 'running',
    ...defined({ DueAt: optionalTime(dueAt), EndedAt: optionalTime(end?.at) }),
    ...defined({ ExitCode: end?.exitCode, Reason: end?.reason }),
  };
}

function optionalTime(at: number | undefined): string | undefined {
  return at === undefined ? undefined : time(at);
}
