/**
 * Backup, restore and recovery routes. Recovery itself is `POST /swarm/init` with
 * `ForceNewCluster`.
 */

import { Readable } from 'node:stream';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { defined, nonEmpty } from '../../lib/defined.ts';
import { invalid } from '../../lib/errors.ts';
import { otherBackupsPage } from '../../model/backups/settings.ts';
import type { ApiRestoredInPlace, ApiRestorePreview } from '../../model/messages/api-recovery.ts';
import type { AddressRequest } from '../../model/messages/control.ts';
import type { RecoveryReport, RestoreFile, RestorePreview } from '../../model/messages/recovery.ts';
import { time } from '../common.ts';
import { type ApiContext, manager } from '../context.ts';
import { flag, param } from '../query.ts';
import { refuseMember } from '../swarm/member.ts';

/** This limit is ample: the state fits in a manager's memory, and backups are compressed. */
const backupBytesMax = 1 << 30;

/** The advice that follows the refusal on a node that is in a cluster already. */
const waysOn = {
  restore: `A restore of the whole cluster needs a host that is in none. To get only a volume back, use "tscluster volume restore". If you have founded this cluster in place of a lost one, see ${otherBackupsPage}.`,
  rehearsal: 'A rehearsal needs a spare host that is in no cluster.',
};

export function addRecoveryHandlers(app: FastifyInstance, context: ApiContext): void {
  const { respond, node } = context;

  app.get('/tscluster/backup', async (_request, reply) => {
    const chunks = await manager(context).backup();
    // An error cuts the connection: the client notices that the file is not complete.
    return reply.headers({ ...respond.common, 'content-type': 'application/octet-stream' }).send(Readable.from(chunks));
  });

  app.get('/tscluster/recovery', async (_request, reply) =>
    respond.json(reply, convertReport(await manager(context).surveyRecovery())),
  );

  app.post('/tscluster/restore', { bodyLimit: backupBytesMax }, async (request, reply) => {
    refuseMember(context);
    const { nodeId } = await node.restore({ ...readFile(request), ...addressesOf(request) });
    return respond.json(reply, nodeId);
  });

  app.post('/tscluster/restore/preview', { bodyLimit: backupBytesMax }, async (request, reply) =>
    respond.json(reply, convertPreview(await node.previewRestore(readFile(request)))),
  );

  app.post('/tscluster/restore/in-place', { bodyLimit: backupBytesMax }, async (request, reply) => {
    const asked = { ...readFile(request), ...addressesOf(request), takesOver: flag(request, 'takeOver') };
    const { nodeId, setAside, backup, ...preview } = await node.restoreInPlace(asked);
    const restored = { ...convertPreview(preview), NodeID: nodeId, SetAside: setAside, ...defined({ Backup: backup }) };
    return respond.json(reply, restored satisfies ApiRestoredInPlace);
  });

  // A rehearsal has its own path, so that a lost parameter never turns it into a restore.
  for (const [path, method, wayOn] of [
    ['/tscluster/restore/repository', 'restoreFrom', waysOn.restore],
    ['/tscluster/rehearsal', 'rehearse', waysOn.rehearsal],
  ] as const)
    app.post(path, async (request, reply) => {
      refuseMember(context, wayOn);
      if (!Buffer.isBuffer(request.body)) throw invalid("restic's variables are missing");
      const asked = { text: request.body.toString(), at: param(request, 'at'), ...addressesOf(request) };
      const {
        nodeId,
        run,
        warnings: Warnings = [],
      } = await node[method]({ ...asked, mustBeWhole: flag(request, 'whole') });
      return respond.json(reply, {
        NodeID: nodeId,
        BackupID: run.id,
        CreatedAt: time(run.at),
        ...nonEmpty({ Warnings }),
      });
    });
}

function addressesOf(request: FastifyRequest): AddressRequest {
  const [listenAddr, advertiseAddr] = [param(request, 'listenAddr'), param(request, 'advertiseAddr')];
  return { listenAddr, advertiseAddr, dataPathAddr: param(request, 'dataPathAddr') };
}

/** Reads a backup and its secret, which is in a header because query strings are often logged. */
function readFile({ body: file, headers }: FastifyRequest): RestoreFile {
  if (!Buffer.isBuffer(file)) throw invalid('the backup is missing');
  const secret = headers['x-backup-secret'];
  return { file, secret: typeof secret === 'string' ? decodeURIComponent(secret) : '' };
}

function convertPreview({ madeAt, changes, stopped, isRestored }: RestorePreview): ApiRestorePreview {
  return { CreatedAt: time(madeAt), Changes: changes, Stopped: stopped, IsRestored: isRestored };
}

export function convertReport({ refusal, managers, ledUntil, otherNodes, searchingNodes }: RecoveryReport) {
  return {
    Refusal: refusal,
    Managers: managers.map(({ nodeId, hostname, addr, isSelf, changedAt }) => ({
      NodeID: nodeId,
      Hostname: hostname,
      Addr: addr,
      Self: isSelf,
      ...(changedAt === undefined ? {} : { ChangedAt: time(changedAt) }),
    })),
    ...(ledUntil === undefined ? {} : { LedUntil: time(ledUntil) }),
    OtherNodes: otherNodes,
    SearchingNodes: searchingNodes,
  };
}
