/** `GET /tscluster/doctor`, answered with a `DoctorReport`. */

import type { FastifyInstance } from 'fastify';
import type { DoctorReport } from '../../model/messages/doctor.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { type ApiContext, manager } from '../context.ts';
import { routeFaults } from '../sites/routes.ts';
import { certificateWarnings } from '../system/warnings.ts';
import { examine } from './examine.ts';
import { middleClock, reportOf } from './report.ts';

export function doctorRoutes(app: FastifyInstance, context: ApiContext): void {
  /** Clients that ask at the same time share one examination. */
  let running: Promise<DoctorReport> | undefined;

  app.get('/tscluster/doctor', async (_request, reply) => {
    running ??= diagnose(context).finally(() => {
      running = undefined;
    });
    return context.respond.json(reply, await running);
  });
}

async function diagnose(context: ApiContext): Promise<DoctorReport> {
  const backend = manager(context);
  const { view } = backend;
  const nodes = [...view.list('node')].toSorted((a, b) => hostnameOf(a).localeCompare(hostnameOf(b), 'en'));
  // Only a leader can ask nodes for a stream.
  const examined = hasQuorum(context)
    ? await examine(context, nodes)
    : nodes.map((node) => ({ node, name: hostnameOf(node) }));
  return reportOf({
    manager: context.hostname(),
    members: backend.members(),
    routeFaults: routeFaults(view),
    certificateWarnings: certificateWarnings(view, context.clock.now() + (middleClock(examined)?.aheadMs ?? 0)),
    // A node may have gone down, or found a problem, in the meantime.
    nodes: examined.flatMap((one) => {
      const node = view.get('node', one.node.id);
      return node === undefined ? [] : [{ ...one, node }];
    }),
  });
}

/** An election does not count against it. */
function hasQuorum(context: ApiContext): boolean {
  try {
    manager(context).assertFresh();
    return true;
  } catch {
    return false;
  }
}
