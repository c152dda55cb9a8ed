/**
 * The node as a limited access sees it. The objects here list every member by name, so that a new
 * member of a backend does not compile until this file allows or refuses it.
 */

import { needImage } from '../../access/needs.ts';
import { limitView, readLimit, seesVolume } from '../../access/view.ts';
import { ClusterError } from '../../lib/errors.ts';
import { hasStack, ownsName } from '../../model/access.ts';
import type { BackupRun } from '../../model/messages/backups.ts';
import type { ClusterImages } from '../../model/messages/cluster-images.ts';
import type { ControlResponse, ManagerBackend, NodeBackend } from '../../model/messages/control.ts';

function refuse(): never {
  throw new ClusterError('permission_denied', 'this access is limited to stacks. Only full access may do that');
}

export function limitNode(node: NodeBackend, accessId: string): NodeBackend {
  const made = new WeakMap<ManagerBackend, ManagerBackend>();
  return {
    manager() {
      const whole = node.manager();
      if (whole !== undefined && !made.has(whole)) made.set(whole, limitManager(whole, accessId));
      return whole && made.get(whole);
    },
    info: () => node.info(),
    resolveImage: (reference, auth) => node.resolveImage(reference, auth),
    init: refuse,
    join: refuse,
    leave: refuse,
    recover: refuse,
    restore: refuse,
    previewRestore: refuse,
    restoreInPlace: refuse,
    restoreFrom: refuse,
    rehearse: refuse,
    unlock: refuse,
    halt: refuse,
    login: refuse,
  };
}

function limitManager(whole: ManagerBackend, accessId: string): ManagerBackend {
  const sees = (volume: string) => seesVolume(whole.view, readLimit(whole.view, accessId), volume);
  return {
    view: limitView(whole.view, accessId),
    async call(method, request) {
      const answer = await whole.call(method, { ...request, limitedTo: accessId });
      if (method !== 'volume.list') return answer;
      const { volumes } = answer as ControlResponse<'volume.list'>;
      return { ...answer, volumes: volumes.filter(({ name }) => sees(name)) };
    },
    get images() {
      return limitImages(whole, accessId);
    },
    // `prepare` is refused, because an update of a secret would otherwise try a new repository
    // before the store's guard has judged the update.
    backups: { list: () => listBackups(whole, sees), prepare: refuse },
    // `logs` and `openStream` need no check: handlers first look up the task or service in the
    // limited view.
    logs: (...args) => whole.logs(...args),
    openStream: (nodeId) => whole.openStream(nodeId),
    awaitElection: () => whole.awaitElection(),
    assertFresh: () => whole.assertFresh(),
    problem: () => whole.problem(),
    members: () => whole.members(),
    commitSeconds: whole.commitSeconds,
    ended: whole.ended,
    get events() {
      return refuse();
    },
    onProblem: refuse,
    onCommit: refuse,
    backup: refuse,
    surveyRecovery: refuse,
  };
}

/**
 * Lists the backups of the access's volumes, so that a deploy can warn before a volume that has a
 * backup starts empty. The access learns nothing of other clusters.
 */
async function listBackups(whole: ManagerBackend, sees: (volume: string) => boolean): Promise<readonly BackupRun[]> {
  const runs = await whole.backups.list().catch((cause: unknown) => {
    throw new ClusterError('failed_precondition', 'the backups cannot be listed: full access shows why', { cause });
  });
  return runs
    .filter(({ OtherCluster }) => OtherCluster === undefined)
    .map((run) => ({ ...run, Volumes: run.Volumes.filter(({ Name }) => sees(Name)) }));
}

/** Allows pushes and no pulls: a blob belongs to no name, and may have passwords built in. */
function limitImages({ images, view }: ManagerBackend, accessId: string): ClusterImages {
  const limit = readLimit(view, accessId);
  const mayPush = (name: string) => needImage(limit, name).length === 0;
  return {
    async list(onlyPushed) {
      const rows = (await images.list(onlyPushed)).map(({ standsFor, ...row }) => ({
        ...row,
        names: row.names.filter(mayPush),
        neededBy: row.neededBy.filter((name) => ownsName(limit, name)),
        ...(row.neededBy.some((name) => !ownsName(limit, name)) && { hasHiddenUsers: true as const }),
        ...(row.builtFor !== undefined && !hasStack(limit, row.builtFor) && { builtFor: '' }),
        ...(standsFor && { standsFor: standsFor.filter(({ name }) => mayPush(name)) }),
      }));
      return rows.filter(
        ({ repository, names, neededBy }) => mayPush(repository) || names.length + neededBy.length > 0,
      );
    },
    blobSize: (digest) => images.blobSize(digest),
    beginUpload: () => images.beginUpload(),
    uploadSize: (id) => images.uploadSize(id),
    appendUpload: (id, bytes) => images.appendUpload(id, bytes),
    commitUpload: (id, digest) => images.commitUpload(id, digest),
    abortUpload: (id) => images.abortUpload(id),
    putManifest: (name, manifest, by) => images.putManifest(name, manifest, by, accessId),
    // No manifest is ever found. Some clients ask for one before a push, and a refusal would end
    // the push.
    getManifest: async () => undefined,
    readBlob: refuse,
    tags: refuse,
    prune: refuse,
  };
}
