/** `volume export` and `volume import`. This manager chooses the node, and passes the bytes on. */
import type { Readable } from 'node:stream';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { sleep } from '../../lib/clock.ts';
import { ClusterError, messageOf, toClusterError } from '../../lib/errors.ts';
import { claimsKind } from '../../model/claim.ts';
import { kindsReadBy } from '../../model/kinds.ts';
import { lookup } from '../../model/lookup.ts';
import { errorTrailer, type VolumeImported } from '../../model/messages/api-types.ts';
import type { ArchiveRequest } from '../../model/messages/node-stream.ts';
import type { Node } from '../../model/objects.ts';
import { checkVolumeName } from '../../model/values/volume-options.ts';
import { copyOn, refuseMoving } from '../../tasks/moves.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { definitionOf, isRemote } from '../../tasks/volumes.ts';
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
      await adopt(context, request, node, true);
      const labels = definitionOf(view, name)?.labels ?? {};
      const replaces = flag(request, 'replace');
      if (replaces && !kindsReadBy(node).includes(claimsKind))
        throw refused(`node ${hostnameOf(node)} cannot replace a volume: upgrade it`);
      for await (const _ of relay(context, reply, node, { kind: 'importVolume', name, labels, replaces }, request.raw));
      await untilReported(context, name, node);
      const result: VolumeImported = { Node: hostnameOf(node), Warnings: await adopt(context, request, node, false) };
      return context.respond.json(reply, result);
    });
  });
}

const isDown = ({ status }: Node) => status.state === 'down';

/** The node that the user named, or else the only one that has a claim or files. */
async function keeperOf(context: ApiContext, request: FastifyRequest, counts: (node: Node) => boolean) {
  const [name, view] = [pathId(request), freshView(context)];
  checkVolumeName(name);
  refuseMoving(view, name);
  if (isRemote(definitionOf(view, name)))
    throw refused(`volume "${name}" is not a plain volume: use the tools of its storage, or "tscluster cp"`);
  if (param(request, 'node') !== '') return lookup(view, 'node', param(request, 'node'));
  // The nodes' reports lag behind.
  const { volumes } = await manager(context).call('volume.list', { withSizes: false, name });
  const copies = volumes.filter((one) => one.name === name && one.mark === undefined);
  const claimed = copies.filter(({ claim }) => claim);
  const nodes = (claimed.length > 0 ? claimed : copies)
    .flatMap(({ nodeId }) => view.get('node', nodeId) ?? [])
    .filter(counts);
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

/** So that the next command finds the files. The claim does not depend on it. */
async function untilReported(context: ApiContext, name: string, { id }: Node): Promise<void> {
  const { view } = manager(context);
  for (let checks = 0; checks < report.checks && copyOn(view.get('node', id), name) === undefined; checks++)
    await sleep(context.clock, report.everyMs);
}

/** Returns the warnings. */
async function adopt(
  context: ApiContext,
  request: FastifyRequest,
  node: Node,
  dryRun: boolean,
): Promise<readonly string[]> {
  try {
    return (await controlOf(context, request).call('volume.adopt', { name: pathId(request), node: node.id, dryRun }))
      .warnings;
  } catch (cause) {
    const advice = `"tscluster task move --node ${hostnameOf(node)}" starts a task on the import`;
    const { kind, message } = toClusterError(cause);
    if (kind === 'unimplemented')
      return [`the leader runs an older version, so existing tasks keep their files: ${advice}`];
    throw dryRun
      ? cause
      : new ClusterError(kind, `the files are imported, but no task uses them (${message}): ${advice}`, { cause });
  }
}

function refused(message: string): ClusterError {
  return new ClusterError('failed_precondition', message);
}
