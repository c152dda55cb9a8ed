/** `volume export` and `volume import`. This manager chooses the node, and passes the bytes on. */
import type { Readable } from 'node:stream';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { sleep } from '../../lib/clock.ts';
import { ClusterError, messageOf, toClusterError } from '../../lib/errors.ts';
import { lookup } from '../../model/lookup.ts';
import { errorTrailer, type VolumeImported } from '../../model/messages/api-types.ts';
import type { ArchiveRequest } from '../../model/messages/node-stream.ts';
import type { Node } from '../../model/objects.ts';
import { checkVolumeName } from '../../model/values/volume-options.ts';
import type { ClusterView } from '../../model/view.ts';
import { importUser, usesOf } from '../../model/volume.ts';
import { copiesOf, dataOf } from '../../tasks/home.ts';
import { copyOn, refuseMoving } from '../../tasks/moves.ts';
import { displayName, hostnameOf } from '../../tasks/name.ts';
import { definitionOf, isRemote, ownVolumes } from '../../tasks/volumes.ts';
import { callerOf, controlOf } from '../access/rights.ts';
import { begun, exchange } from '../containers/archive.ts';
import { type ApiContext, freshView, manager } from '../context.ts';
import { flag, param, pathId } from '../query.ts';
import { streamReply } from '../stream.ts';

export function volumeArchiveRoutes(app: FastifyInstance, context: ApiContext): void {
  app.get('/tscluster/volumes/:id/archive', { exposeHeadRoute: false }, async (request, reply) => {
    const name = pathId(request);
    const node = await keeperOf(context, request, () => true);
    if (node === undefined)
      throw new ClusterError('not_found', `no node has files of a volume "${name}"; an old copy needs --node`);
    const asked = { kind: 'exportVolume', name, isLive: flag(request, 'live') } as const;
    const archive = await begun(relay(context, reply, node, asked), (error) =>
      context.log.warn('an export broke off', { reason: messageOf(error) }),
    );
    const tell = (message: string) => {
      reply.raw.addTrailers({ [errorTrailer]: encodeURIComponent(Buffer.from(message).toString('utf8', 0, 1000)) });
      return Buffer.alloc(0);
    };
    // Other clients would take an orderly end for success.
    const failure = request.headers[errorTrailer] === undefined ? 'disconnect' : tell;
    const headers = { ...context.respond.common, 'content-type': 'application/x-tar' };
    return streamReply(reply, headers, { make: () => archive, failure });
  });

  app.register(async (scope) => {
    scope.removeAllContentTypeParsers();
    scope.addContentTypeParser('*', (_request, _body, done) => done(null));
    scope.put('/tscluster/volumes/:id/archive', async (request, reply) => {
      const [name, view] = [pathId(request), freshView(context)];
      const node = (await keeperOf(context, request, (one) => !isDown(one))) ?? activeNode(context);
      const owner = ownersElsewhere(view, name, node).find(({ home }) => !isDown(home));
      if (owner !== undefined) {
        const text = `volume "${name}" is in use by ${owner.slot} on node ${hostnameOf(owner.home)}`;
        throw new ClusterError('conflict', `${text}: stop the service, or use another name`);
      }
      const labels = definitionOf(view, name)?.labels ?? {};
      for await (const _ of relay(context, reply, node, { kind: 'importVolume', name, labels }, request.raw));
      const result: VolumeImported = { Node: hostnameOf(node), Warnings: await adopt(context, request, node) };
      return context.respond.json(reply, result);
    });
  });
}

const isDown = ({ status }: Node) => status.state === 'down';

/** The node that the user named, or else the only one that has the volume. */
async function keeperOf(context: ApiContext, request: FastifyRequest, counts: (node: Node) => boolean) {
  const [name, view] = [pathId(request), freshView(context)];
  checkVolumeName(name);
  refuseMoving(view, name);
  if (isRemote(definitionOf(view, name)))
    throw refused(`volume "${name}" is not a plain volume: use the tools of its storage, or "tscluster cp"`);
  if (param(request, 'node') !== '') return lookup(view, 'node', param(request, 'node'));
  // The nodes' reports lag behind.
  const { volumes } = await manager(context).call('volume.list', { withSizes: false });
  const copies = volumes.filter((one) => one.name === name && one.mark === undefined);
  const nodes = copies.flatMap(({ nodeId }) => view.get('node', nodeId) ?? []).filter(counts);
  if (nodes.length <= 1) return nodes[0];
  throw refused(`volume "${name}" is on ${nodes.map(hostnameOf).sort().join(', ')}: choose a node with --node`);
}

/** The same for every import, so that the volumes of one task come together. */
function activeNode(context: ApiContext): Node {
  const all = [...freshView(context).list('node')];
  const nodes = all.filter(({ status, spec }) => status.state === 'ready' && spec.Availability === 'active');
  const { nodeId } = context.node.info();
  const node = nodes.find(({ id }) => id === nodeId) ?? nodes[0];
  if (node === undefined) throw refused('no node is ready and active: choose one with --node');
  return node;
}

function ownersElsewhere(view: ClusterView, name: string, { id }: Node) {
  return [...view.list('service')].flatMap((service) =>
    dataOf(view, service)
      .filter(({ task, node }) => node.id !== id && ownVolumes(view, task, service.spec).includes(name))
      .map(({ task, node }) => ({ slot: displayName(task, undefined), home: node })),
  );
}

async function* relay(context: ApiContext, reply: FastifyReply, node: Node, asked: ArchiveRequest, input?: Readable) {
  const [action, host] = [input === undefined ? 'export' : 'import', hostnameOf(node)];
  context.log.info(`a user ${action}s a volume`, { by: callerOf(context, reply.request), volume: asked.name, host });
  try {
    if (node.description?.streams !== true) throw refused('it runs an older version: upgrade it');
    const stream = await manager(context).openStream(node.id);
    if (reply.raw.destroyed) stream.close();
    reply.raw.once('close', () => stream.close());
    stream.send(asked);
    yield* exchange(stream, input);
  } catch (cause) {
    const { kind, message } = toClusterError(cause);
    throw new ClusterError(kind, `cannot ${action} volume "${asked.name}" on node ${host}: ${message}`, { cause });
  }
}

const report = { checks: 300, everyMs: 100 };

/** Waits until the scheduler knows the import, and brings the tasks that wait for a dead node. */
async function adopt(context: ApiContext, request: FastifyRequest, node: Node): Promise<readonly string[]> {
  const [name, { view }] = [pathId(request), manager(context)];
  for (let checks = 0; ; checks++) {
    const copy = copyOn(view.get('node', node.id), name);
    if (copy !== undefined && usesOf(copy).some(({ usedBy }) => usedBy === importUser)) break;
    if (checks === report.checks) return ['the node has not reported the volume yet: a task may start without it'];
    await sleep(context.clock, report.everyMs);
  }
  const others = copiesOf(view, name).filter((copy) => copy.node.id !== node.id);
  const warnings = others.map((copy) => `node ${hostnameOf(copy.node)} has another copy of volume "${name}"`);
  for (const { slot, home } of ownersElsewhere(view, name, node)) {
    try {
      if (!isDown(home)) throw refused(`its data is on node ${hostnameOf(home)}, which is up`);
      await controlOf(context, request).call('task.move', { task: slot, node: node.id, withoutData: false });
    } catch (error) {
      warnings.push(`${slot} does not use the import yet, see "tscluster task move": ${messageOf(error)}`);
    }
  }
  return warnings;
}

function refused(message: string): ClusterError {
  return new ClusterError('failed_precondition', message);
}
