/** The list of problems: as the store shows it, and with the measurements of `doctor`. */

import type { FastifyInstance } from 'fastify';
import type { DoctorReport } from '../../model/messages/doctor.ts';
import type { ClusterFacts } from '../../problems/facts.ts';
import { factsOf } from '../../problems/facts.ts';
import { problemsOf } from '../../problems/index.ts';
import { type ApiContext, freshView, manager } from '../context.ts';
import { param } from '../query.ts';
import { examine } from './examine.ts';
import { adviseOnPorts, examinePorts } from './ports.ts';
import { reportOf } from './report.ts';

export function addDoctorHandlers(app: FastifyInstance, context: ApiContext): void {
  /** Clients that ask at the same time share one examination. */
  let running: Promise<DoctorReport> | undefined;

  app.get('/tscluster/problems', (_request, reply) => context.respond.json(reply, problemsOf(currentFacts(context))));

  app.get('/tscluster/problems/ports', async (request, reply) => {
    const view = freshView(context);
    const services = [...new Set(param(request, 'services').split(','))].flatMap((id) => view.get('service', id) ?? []);
    return context.respond.json(reply, await adviseOnPorts(context, services));
  });

  app.get('/tscluster/doctor', async (_request, reply) => {
    running ??= diagnose(context).finally(() => {
      running = undefined;
    });
    return context.respond.json(reply, await running);
  });
}

function currentFacts(context: ApiContext): ClusterFacts {
  return factsOf(manager(context), context.node.info(), context.clock.now());
}

async function diagnose(context: ApiContext): Promise<DoctorReport> {
  // Only a leader can ask nodes for a stream.
  const canAsk = hasQuorum(context);
  const [visited, portFindings] = await Promise.all([
    examine(context, canAsk ? currentFacts(context).nodes.map(({ node }) => node) : []),
    examinePorts(context, canAsk ? [...manager(context).view.list('service')] : []),
  ]);
  const examined = new Map(visited.map((one) => [one.node.id, one]));
  // A node may have gone down, or found a problem, in the meantime.
  const facts = currentFacts(context);
  return reportOf({
    ...facts,
    portFindings,
    nodes: facts.nodes.map((one) => ({ ...examined.get(one.node.id), ...one })),
  });
}

/** Whether the cluster has a quorum. An election that is under way does not count as its loss. */
function hasQuorum(context: ApiContext): boolean {
  try {
    manager(context).assertFresh();
    return true;
  } catch {
    return false;
  }
}
