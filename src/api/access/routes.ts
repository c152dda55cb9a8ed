import type { FastifyInstance } from 'fastify';
import { ClusterError } from '../../lib/errors.ts';
import type { ApiAccess, CreatedAccess, NewAccess } from '../../model/messages/api-types.ts';
import type { Access } from '../../model/objects.ts';
import { boolean, object, string } from '../../model/rules/types.ts';
import { decodeBody } from '../body.ts';
import { time } from '../common.ts';
import { type ApiContext, freshView } from '../context.ts';
import { pathId } from '../query.ts';
import { apiHosts } from './addresses.ts';
import { controlOf, stateOf } from './rights.ts';

const createBody = object<NewAccess>(
  { Name: string, ReadOnly: boolean, SigningRequest: string },
  { zero: { Name: '', ReadOnly: false, SigningRequest: '' } },
);

export function accessRoutes(app: FastifyInstance, context: ApiContext): void {
  const { respond, clock } = context;

  app.get('/tscluster/access', (_request, reply) => {
    const view = freshView(context);
    const convert = (access: Access) => convertAccess(access, stateOf(access, view.cluster(), clock.now()));
    return respond.json(reply, [...view.list('access')].map(convert));
  });

  app.post('/tscluster/access/create', async (request, reply) => {
    const control = controlOf(context, request);
    const { Name: name, ReadOnly: readOnly, SigningRequest: csrPem } = decodeBody(request.body, createBody);
    const hosts = apiHosts(freshView(context), context.node.info());
    if (hosts.length === 0) {
      const advice = 'restart the daemon of one with --api-addr 0.0.0.0:2376, or with TSCLUSTER_API_ADDR in daemon.env';
      throw new ClusterError('failed_precondition', `no manager serves the API to other machines: ${advice}`);
    }
    const { id, certPem, caPem } = await control.call('access.create', { name, readOnly, csrPem });
    return respond.json(reply, { ID: id, Certificate: certPem, CA: caPem, Hosts: hosts } satisfies CreatedAccess, 201);
  });

  app.delete('/tscluster/access/:id', async (request, reply) => {
    await controlOf(context, request).call('access.remove', { id: pathId(request) });
    return respond.empty(reply, 204);
  });
}

function convertAccess({ id, name, readOnly, meta, expiresAt }: Access, state: string): ApiAccess {
  return {
    ID: id,
    Name: name,
    ReadOnly: readOnly,
    State: state,
    CreatedAt: time(meta.createdAt),
    ExpiresAt: time(expiresAt),
  };
}
