/**
 * The changes that the page can make. Each is prepared first, with the scheduler's forecast, and is
 * applied only if its object still has the spec that the forecast started from.
 */

import { pinImage, withDefaultTag } from '../client/images/image.ts';
import { lookUpImage } from '../client/images/lookup.ts';
import type { ApiService, Client } from '../client/index.ts';
import { ClusterError, invalid } from '../lib/errors.ts';
import { asSentence, plural, quote } from '../lib/text.ts';
import { describeSkipped, moveText } from '../model/cluster/rebalancing.ts';
import { replicasOf } from '../model/defaults.ts';
import { sameService } from '../model/equal.ts';
import { withRestart } from '../model/releases/update.ts';
import { whatDecides } from '../model/schedules/autoscale.ts';
import type { ValueOptions } from '../model/services/change-text.ts';
import { stackLabel } from '../model/services/labels.ts';
import type { ServiceSpec } from '../model/spec.ts';
import { describeUpdate } from './plan-text.ts';
import type { Plan } from './protocol.ts';
import { chooseRollback, type Return } from './rollback.ts';

export interface Action extends Plan {
  /** Makes the change. Errors: `conflict` when the object has changed since the preview. */
  apply(): Promise<unknown>;
}

interface Request extends ValueOptions {
  readonly kind: string;
  /** The id of a service, stack, node or volume. */
  readonly id: string;
  /** The number of replicas, the image, the revision, or the node to move to. */
  readonly value: string;
}

/**
 * Prepares a change and its preview, without writing anything. Errors: `invalid`, and those that
 * the change itself would cause.
 */
export function prepareAction(client: Client, request: Request): Promise<Action> {
  const { kind, id, value } = request;
  if (kind === 'drain' || kind === 'activate') return repeatable('node', () => nodeAction(client, request));
  if (kind === 'run') return repeatable('job', () => run(client, id));
  if (kind === 'rebalance') return repeatable('cluster', () => rebalance(client));
  if (kind === 'move') return repeatable('volume', () => move(client, id, value));
  const verb = kind.replace(/-stack$/, '');
  const of = verb === kind ? 'service' : 'stack';
  if (verb === 'stop' || verb === 'start') return repeatable(of, () => stopOrStart(client, verb, of, id));
  return serviceAction(client, request);
}

export async function networkNames(client: Client): Promise<ReadonlyMap<string, string>> {
  return new Map((await client.networks.list()).map(({ Id, Name }) => [Id, Name]));
}

/**
 * Prepares a change that has no spec to compare. The change is applied only if a second preview
 * says the same as the first.
 */
async function repeatable(noun: string, prepare: () => Promise<Action>): Promise<Action> {
  const shown = await prepare();
  const apply = async () => {
    if (JSON.stringify(await prepare()) !== JSON.stringify(shown)) throw changedSince(noun);
    await shown.apply();
  };
  return { ...shown, apply };
}

async function stopOrStart(
  client: Client,
  verb: 'stop' | 'start',
  of: 'service' | 'stack',
  id: string,
): Promise<Action> {
  const all = await client.services.list(of === 'stack' ? { label: [`${stackLabel}=${id}`] } : { id: [id] });
  const stops = verb === 'stop';
  const changing = all.filter(({ Stopped = false }) => Stopped !== stops);
  const effects = changing.map(({ Spec, Schedule }) => {
    if (Schedule !== undefined) return `${stops ? 'Suspends' : 'Resumes'} the schedule of ${Spec.Name}.`;
    const tasks = Spec.Mode.Replicated === undefined ? 'the tasks' : plural(replicasOf(Spec), 'task');
    return `${stops ? 'Stops' : 'Starts'} ${tasks} of ${Spec.Name}.`;
  });
  const ended = changing
    .filter(({ Schedule }) => Schedule?.Runs[0]?.Outcome === 'running')
    .map(({ Spec }) => `The current run of ${Spec.Name} ends unfinished.`);
  return {
    effects: effects.length === 0 ? [`Nothing to ${verb}.`] : effects.sort(),
    isEmpty: effects.length === 0,
    warnings: stops
      ? [...ended, `The ${of} will be unavailable until you start it. Its settings and volumes stay.`]
      : [],
    apply: () => client.services.act(verb, of, id),
  };
}

async function run(client: Client, id: string): Promise<Action> {
  const { ID, Spec, Schedule } = await client.services.inspect(id);
  const last = Schedule?.Runs[0];
  return {
    effects: [`Starts a run of ${Spec.Name} now.`, ...(Schedule ? ['Its schedule stays as it is.'] : [])],
    warnings: last?.Outcome === 'running' ? [`Run ${last.Iteration} has not ended yet.`] : [],
    apply: () => (Schedule ? client.services.startRun(ID) : client.services.act('restart', 'service', ID)),
  };
}

async function rebalance(client: Client): Promise<Action> {
  const { Moves, Skipped } = await client.tasks.rebalance([], { dryRun: true });
  const moves = Moves.length === 0 ? ['Nothing to move.'] : Moves.map((one) => `Moves ${moveText(one)}.`);
  return {
    effects: [...moves, ...Skipped.map((one) => `${describeSkipped(one)}.`)],
    isEmpty: Moves.length === 0,
    warnings: [],
    apply: () => client.tasks.rebalance([]),
  };
}

async function move(client: Client, volume: string, node: string): Promise<Action> {
  const { Message } = await client.volumes.move(volume, { node, dryRun: true });
  return { effects: [`${asSentence(Message)}.`], warnings: [], apply: () => client.volumes.move(volume, { node }) };
}

/** Finds the revision that a request returns to. Undefined: the request is no rollback. */
async function findReturn(client: Client, service: ApiService, { kind, value }: Request): Promise<Return | undefined> {
  if (kind !== 'rollback' && kind !== 'revision') return undefined;
  const history = await client.services.history(service.ID);
  if (kind === 'rollback') {
    const chosen = chooseRollback(history, service);
    if (chosen !== undefined) return chosen;
    throw invalid(`Service ${service.Spec.Name} has no change to undo. Its tab "Revisions" lists all changes.`);
  }
  const found = history.find(({ Revision }) => Revision === Number(value));
  if (found === undefined) throw invalid(`Service ${service.Spec.Name} keeps no revision ${Number(value)}.`);
  return { revision: found.Revision, spec: { ...found.Spec, Mode: service.Spec.Mode } };
}

async function serviceAction(client: Client, request: Request): Promise<Action> {
  const service = await client.services.inspect(request.id, { status: true });
  const back = await findReturn(client, service, request);
  const notices = back?.notice === undefined ? [] : [back.notice];
  const changed = back?.spec ?? changedSpec(service.Spec, request);
  const { Image: image } = changed.TaskTemplate.ContainerSpec;
  const lookup = request.kind === 'image' && !image.includes('@') && (await lookUpImage(client, { image, service }));
  const spec = lookup ? pinImage(changed, lookup, (text) => notices.push(rewordForPage(text))) : changed;
  const { Forecast, Warnings } = await client.services.dryRun(spec, service.ID, { isRollback: back !== undefined });
  const update = {
    from: service.Spec,
    to: spec,
    rollback: back !== undefined,
    showValues: request.showValues,
    keepsVolume: service.TsCluster?.KeepsVolumes === true,
    wait: service.ServiceStatus?.Held?.Message,
  };
  const { effects, warnings } = describeUpdate(Forecast, { ...update, networks: await networkNames(client) });
  return {
    effects: back === undefined ? effects : [back.effect ?? `Returns to revision ${back.revision}.`, ...effects],
    warnings: [...warnings, ...notices, ...(Warnings ?? [])],
    async apply() {
      // The version also grows with the progress of an update, so the specs are compared.
      const now = await client.services.inspect(service.ID);
      const rollback = back?.isPrevious === true;
      const hasSameTarget = !rollback || sameService(now.PreviousSpec ?? now.Spec, service.PreviousSpec ?? now.Spec);
      if (!sameService(now.Spec, service.Spec) || !hasSameTarget) throw changedSince('service');
      const version = now.Version.Index;
      if (back === undefined || rollback) await client.services.update(service.ID, spec, { version, rollback });
      else await client.services.rollback(service.ID, { version, to: back.revision });
    },
  };
}

/** Rewords a warning of the CLI for the page, which has no flags and marks warnings by colour. */
function rewordForPage(warning: string): string {
  const command = 'run "tscluster service update --with-registry-auth --image IMAGE SERVICE" in your terminal';
  return asSentence(warning.replace(/^WARNING: /, '').trim()).replace('add --with-registry-auth', command);
}

function changedSpec(Spec: ServiceSpec, { kind, value }: Request): ServiceSpec {
  const task = Spec.TaskTemplate;
  const decider = whatDecides(Spec);
  switch (kind) {
    case 'scale':
      if (decider !== undefined) throw invalid(decider);
      if (!/^\d{1,9}$/.test(value)) throw invalid('Replicas must be a whole number of 0 or more.');
      return { ...Spec, Mode: { Replicated: { Replicas: Number(value) } } };
    case 'restart':
      return withRestart(Spec);
    case 'image':
      if (value === '') throw invalid('Enter the name of an image, such as nginx:1.27.');
      return {
        ...Spec,
        TaskTemplate: { ...task, ContainerSpec: { ...task.ContainerSpec, Image: withDefaultTag(value) } },
      };
    default:
      throw invalid(`There is no action ${quote(kind)}.`);
  }
}

async function nodeAction(client: Client, { kind, id }: Request): Promise<Action> {
  const node = await client.nodes.inspect(id);
  const Availability = kind === 'drain' ? 'drain' : 'active';
  const { Effects, Warnings } = await client.nodes.dryRun(node.ID, { ...node.Spec, Availability });
  return {
    effects: Effects,
    warnings: Warnings,
    async apply() {
      const now = await client.nodes.inspect(node.ID);
      await client.nodes.update(node.ID, now.Version.Index, { ...now.Spec, Availability });
    },
  };
}

function changedSince(noun: string): ClusterError {
  return new ClusterError(
    'conflict',
    `The ${noun} has changed since the preview. Nothing was done: check the new preview.`,
  );
}
