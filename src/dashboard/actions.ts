/**
 * The changes that the page can make. Each is prepared first, with the scheduler's forecast, and is
 * applied only if its object still has the spec that the forecast started from.
 */
import { pinImage, withDefaultTag } from '../client/image.ts';
import type { ApiService, Client } from '../client/index.ts';
import { ClusterError, invalid } from '../lib/errors.ts';
import { quote } from '../lib/text.ts';
import { sameService, sameSpec } from '../model/equal.ts';
import type { ServiceSpec } from '../model/spec.ts';
import { describeUpdate } from './plan-text.ts';
import type { Plan } from './protocol.ts';

export interface Action extends Plan {
  /** Errors: `conflict` when the object has changed since. */
  apply(): Promise<void>;
}

interface Request {
  readonly kind: string;
  /** Of a service or node. */
  readonly id: string;
  /** The number of replicas, or the image. */
  readonly value: string;
}

/** Writes nothing. Errors: `invalid`, and those that the change itself would cause. */
export function prepareAction(client: Client, request: Request): Promise<Action> {
  return ['drain', 'activate'].includes(request.kind) ? nodeAction(client, request) : serviceAction(client, request);
}

async function serviceAction(client: Client, request: Request): Promise<Action> {
  const service = await client.services.inspect(request.id);
  const rollback = request.kind === 'rollback';
  const notices: string[] = [];
  const changed = changedSpec(service, request);
  const spec = request.kind === 'image' ? await pinImage(client, changed, (text) => notices.push(text)) : changed;
  const { Forecast, Warnings } = await client.services.dryRun(spec, service.ID);
  const { effects, warnings } = describeUpdate(Forecast, { from: service.Spec, to: spec, rollback });
  return {
    effects,
    warnings: [...warnings, ...notices, ...(Warnings ?? [])],
    async apply() {
      // The version also grows with the progress of an update, so the specs are compared.
      const now = await client.services.inspect(service.ID);
      const hasSameTarget = !rollback || sameService(changedSpec(now, request), spec);
      if (!sameService(now.Spec, service.Spec) || !hasSameTarget) throw changedSince('service');
      await client.services.update(service.ID, spec, { version: now.Version.Index, rollback });
    },
  };
}

function changedSpec({ Spec, PreviousSpec }: ApiService, { kind, value }: Request): ServiceSpec {
  const task = Spec.TaskTemplate;
  switch (kind) {
    case 'scale':
      if (!/^\d{1,9}$/.test(value)) throw invalid('Replicas must be a whole number of 0 or more.');
      return { ...Spec, Mode: { Replicated: { Replicas: Number(value) } } };
    case 'restart':
      return { ...Spec, TaskTemplate: { ...task, ForceUpdate: (task.ForceUpdate ?? 0) + 1 } };
    case 'image':
      return {
        ...Spec,
        TaskTemplate: { ...task, ContainerSpec: { ...task.ContainerSpec, Image: withDefaultTag(value) } },
      };
    case 'rollback':
      if (PreviousSpec === undefined) throw invalid(`Service ${Spec.Name} has no previous spec.`);
      return PreviousSpec;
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
      if (!sameSpec(now.Spec, node.Spec)) throw changedSince('node');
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
