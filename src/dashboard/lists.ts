/**
 * The lists of those objects that no event stream keeps up to date. They use the words of the CLI's
 * `ls` commands.
 */
import type { ApiService, Client } from '../client/index.ts';
import { humanSize } from '../lib/text.ts';
import { secretSettings } from '../model/cluster/secret-settings.ts';
import type { ApiVolumeOnNode } from '../model/messages/api-types.ts';
import type { ApiRoute } from '../model/messages/routes.ts';
import { routesOf } from '../model/routes/routing.ts';
import type { ServiceSpec } from '../model/spec.ts';
import { anonymousLabel } from '../model/volumes/volume.ts';
import type { Level, Status } from '../presentation/health.ts';
import { describeTags, listImageRows } from '../presentation/image-rows.ts';
import { copiesText, originText, shortenDigest } from '../presentation/images.ts';
import {
  answersText,
  certificateText,
  describeAccess,
  describeDnsRecords,
  routeWarnings,
  targetText,
  tasksText,
  warnOfWaitingRedirects,
} from '../presentation/routes.ts';
import { sortedByName } from '../presentation/select.ts';
import { shortenCommit } from '../presentation/update-text.ts';
import { claimText, formatConsumers, formatSize } from '../presentation/volumes.ts';
import type { Cell, Listing, ListKind } from './protocol.ts';

type Lister = (client: Client, options: { readonly now: number }) => Promise<Listing>;

export const lists: Readonly<Record<ListKind, Lister>> = {
  async routes(client, { now }) {
    const { Routes, Warnings } = await client.routes.list({ answers: true });
    const rows = Routes.map((route) => {
      const level =
        route.Problem !== undefined ? 'warning' : route.Pending ? 'busy' : route.Certificate ? 'ok' : 'idle';
      const cells = {
        Service: links([{ id: route.ServiceID, name: route.Service }]),
        Certificate: { text: certificateText(route, now), level } as const,
        Access: describeAccess(route),
        Target: targetText(route),
        Tasks: { text: tasksText(route), level: rateTasks(route) },
        Answers: answersText(route),
      };
      return { id: route.URL, name: route.URL, cells };
    });
    const records = describeDnsRecords(Routes).map((text): Status => ({ level: 'idle', text }));
    const warnings = warn([...Warnings, ...routeWarnings(Routes), ...warnOfWaitingRedirects(Routes)]);
    return { rows, notes: [...warnings, ...records] };
  },
  async volumes(client) {
    const { Volumes, Warnings, Moves = [] } = await client.volumes.list({}, true);
    const rows = (Volumes ?? []).flatMap(({ Name, Driver = '', Options, Labels, CreatedAt, Status: status }) =>
      (status?.Nodes?.length ? status.Nodes : [undefined]).map((copy) => ({
        id: `${Name} ${copy?.Node}`,
        name: Name,
        canMove:
          copy !== undefined &&
          copy === findMoveSource(status?.Nodes ?? []) &&
          !isOutOfReach(copy) &&
          Driver === 'local' &&
          Object.keys(Options ?? {}).length === 0 &&
          Labels?.[anonymousLabel] === undefined,
        canRestore: copy?.LastBackup !== undefined && copy.Claim !== undefined && isOutOfReach(copy),
        cells: {
          Node: copy?.NodeDown ? ({ text: copy.Node, level: 'critical' } as const) : (copy?.Node ?? ''),
          Size: { text: formatSize(copy), order: copy?.Size ?? -1 },
          'Used by': formatConsumers(copy),
          Pins: claimText(copy),
          'Last backup': copy?.LastBackup === undefined ? 'none' : age(copy.LastBackup),
          Driver,
          Created: age(copy?.CreatedAt ?? CreatedAt),
        },
      })),
    );
    const failures = await warnOfFailedMoves(
      client,
      rows.map(({ name }) => name),
    );
    // Moves under way are left out, because the screen follows them by itself, and more often.
    return { rows, notes: warn([...failures, ...(Warnings ?? []).filter((text) => !Moves.includes(text))]) };
  },
  async images(client) {
    const [{ images, warnings }, tasks, services] = await Promise.all([
      client.images.list(),
      client.tasks.list({ 'desired-state': ['running'] }),
      client.services.list(),
    ]);
    const rows = listImageRows(images, tasks, services).map((row) => {
      const { repository, digest, first } = row;
      const cells = {
        Tag: describeTags(row),
        Version: describeVersion(digest, first.kept?.commit),
        'Run by': links(row.runBy),
        Nodes: { text: String(row.nodeCount), order: row.nodeCount },
        Stored: age(new Date(row.storedAt).toJSON()),
        Size: { text: humanSize(row.sizeBytes), order: row.sizeBytes },
        Origin: originText(first),
        Copies: copiesText(first),
        'Needed by': row.neededBy.join(', '),
      };
      return { id: `${repository}@${digest}`, name: repository, cells };
    });
    return { rows, notes: warn(warnings) };
  },
  async networks(client) {
    const [networks, services] = await Promise.all([client.networks.list(), client.services.list()]);
    const usersOf = indexUsers(services, ({ TaskTemplate }) =>
      (TaskTemplate.Networks ?? []).map(({ Target }) => Target),
    );
    const rows = networks.map(({ Id, Name, Driver = '', Scope = '', Created }) => ({
      id: Id,
      name: Name,
      cells: { Driver, 'Used by': usersOf(Id), Scope, Created: age(Created) },
    }));
    return { rows, notes: [] };
  },
  secrets: (client) => files(client, 'secrets'),
  configs: (client) => files(client, 'configs'),
};

/** Reads only the names in each list, for the search. These need no service and no task. */
export const listedNames: Readonly<Record<ListKind, (client: Client) => Promise<readonly string[]>>> = {
  routes: async (client) => (await client.routes.list({ answers: false })).Routes.map(({ URL }) => URL),
  volumes: async (client) => ((await client.volumes.list({}, false)).Volumes ?? []).map(({ Name }) => Name),
  images: async (client) =>
    listImageRows((await client.images.list()).images, [], []).map(({ repository }) => repository),
  networks: async (client) => (await client.networks.list()).map(({ Name }) => Name),
  secrets: async (client) => (await client.secrets.list()).map(({ Spec }) => Spec.Name),
  configs: async (client) => (await client.configs.list()).map(({ Spec }) => Spec.Name),
};

function rateTasks({ RunningTasks, AcceptingTasks = RunningTasks, DesiredTasks }: ApiRoute): Level {
  if (DesiredTasks === 0) return 'idle';
  if (AcceptingTasks === 0) return 'critical';
  return AcceptingTasks < DesiredTasks ? 'warning' : 'ok';
}

/**
 * Returns the commit or else the digest, which tells the images of one name apart. Each form says
 * what it is, since both are hexadecimal.
 */
function describeVersion(digest: string, commit: string | undefined): string {
  return commit === undefined ? shortenDigest(digest) : `commit ${shortenCommit(commit)}`;
}

/**
 * Finds the copy that a move would take, as the leader does. Undefined: several nodes each have
 * their own files under the name.
 */
function findMoveSource(copies: readonly ApiVolumeOnNode[]): ApiVolumeOnNode | undefined {
  const current = copies.filter(({ Mark }) => Mark === undefined);
  const claimed = current.filter(({ Claim }) => Claim !== undefined);
  const candidates = claimed.length > 0 ? claimed : current;
  const [source, other] = candidates.length === 1 ? candidates : candidates.filter(({ UsedBy }) => UsedBy.length > 0);
  return other === undefined ? source : undefined;
}

/**
 * Warns of the moves that have failed, until the warning is out of date: the move was tried again,
 * its volumes or one of its nodes are gone, or the node that was down is back. `names` are those of
 * all volumes.
 */
async function warnOfFailedMoves(client: Client, names: readonly string[]): Promise<readonly string[]> {
  const moves = await client.volumes.moves();
  const failed = moves.filter(({ Phase, Volumes }, at) => {
    const isRepeated = moves.slice(at + 1).some((later) => later.Volumes.some((name) => Volumes.includes(name)));
    return Phase === 'failed' && !isRepeated && Volumes.some((name) => names.includes(name));
  });
  if (failed.length === 0) return [];
  const nodes = await client.nodes.list();
  const hasCause = (host: string, message: string) =>
    nodes.some(
      ({ Description, Status }) =>
        Description?.Hostname === host && (Status.State === 'down' || !message.endsWith(`node ${host} is down`)),
    );
  return failed.flatMap(({ From, To, Message }) => (hasCause(From, Message) && hasCause(To, Message) ? Message : []));
}

function isOutOfReach({ NodeDown, Claim }: ApiVolumeOnNode): boolean {
  return NodeDown === true || Claim?.State === 'missing';
}

/** Lists the secrets or the configs, never with their content. */
async function files(client: Client, kind: 'secrets' | 'configs'): Promise<Listing> {
  const [all, services] = await Promise.all([client[kind].list(), client.services.list()]);
  const labels = kind === 'secrets' ? (await client.info()).Swarm.Cluster?.Spec?.Labels : undefined;
  const idOf = new Map<string | undefined, string>(all.map(({ ID, Spec }) => [Spec.Name, ID]));
  const usersOf = indexUsers(services, (spec) => {
    const { Secrets = [], Configs = [] } = spec.TaskTemplate.ContainerSpec;
    const ids = kind === 'configs' ? Configs.map(({ ConfigID }) => ConfigID) : Secrets.map(({ SecretID }) => SecretID);
    // A route names its secrets and its error page, and has no ids for them.
    const named = routesOf(spec).flatMap((one) => (kind === 'configs' ? one.errorPage : [one.auth, one.certificate]));
    return [...ids, ...named.flatMap((name) => idOf.get(name) ?? [])];
  });
  const rows = all.map(({ ID, Spec: { Name }, CreatedAt, UpdatedAt }) => {
    const users = usersOf(ID);
    const purposes = secretSettings
      .filter(({ label }) => label.read(labels) === Name)
      .map(({ purpose, flag }) => `${purpose} (${flag})`);
    const usedBy = purposes.length === 0 ? users : [...purposes, users.text].filter(Boolean).join(', ');
    return { id: ID, name: Name, cells: { 'Used by': usedBy, Updated: age(UpdatedAt), Created: age(CreatedAt) } };
  });
  return { rows, notes: [] };
}

/** Returns a function that gives the services that use an object. It reads each spec once. */
function indexUsers(
  services: readonly ApiService[],
  listUsed: (spec: ServiceSpec) => readonly string[],
): (id: string) => Cell {
  const uses = services.flatMap(({ ID, Spec }) =>
    [...new Set(listUsed(Spec))].map((used) => ({ used, user: { id: ID, name: Spec.Name } })),
  );
  const byUsed = Map.groupBy(uses, ({ used }) => used);
  return (id) => links(sortedByName((byUsed.get(id) ?? []).map(({ user }) => user)));
}

function links(services: NonNullable<Cell['services']>): Cell {
  return { text: services.map(({ name }) => name).join(', '), services };
}

function age(time = ''): Cell {
  return Date.parse(time) > 0 ? { text: '', at: Date.parse(time) } : { text: '' };
}

function warn(texts: readonly string[]): Status[] {
  return texts.map((text) => ({ level: 'warning', text }));
}
