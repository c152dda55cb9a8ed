/** A store with its control API and the loop for certificates. */
import { assert } from '../../../lib/assert.ts';
import type { Clock } from '../../../lib/clock.ts';
import { silentLog } from '../../../lib/log.ts';
import { seededRandom } from '../../../lib/random.ts';
import { defaultClusterSpec } from '../../../model/defaults.ts';
import { lookup } from '../../../model/lookup.ts';
import type { ClusterEvent } from '../../../model/messages/event.ts';
import { routesOf, routingOf } from '../../../model/routes/routing.ts';
import { routeProblem } from '../../../model/routes/status.ts';
import type { Labels, ServiceSpec } from '../../../model/spec.ts';
import type { ClusterView } from '../../../model/view.ts';
import { createControlApi } from '../../controlapi/index.ts';
import { eventsOf } from '../../events/attributes.ts';
import type { Internet } from '../../internet.ts';
import { MemoryStore } from '../../store/store.ts';
import { Certificates } from '../loop.ts';

export function routed(Name: string, routes: string, more: Partial<ServiceSpec> = {}): ServiceSpec {
  const Labels = { 'tscluster.routes': routes, ...more.Labels };
  return { Name, TaskTemplate: { ContainerSpec: { Image: 'nginx' } }, Mode: {}, ...more, Labels };
}

/** Returns the thumbprint with which a proxy answers the host's challenges. */
export function thumbprintFor(view: ClusterView, host: string): string | undefined {
  const { acme } = routingOf(view);
  return acme?.hosts.includes(host) ? acme.thumbprint : undefined;
}

function unused(): never {
  throw new Error('routes need no key of the cluster');
}

export async function routeWorld(clock: Clock) {
  const store = new MemoryStore({ proposer: null, now: () => clock.now() });
  const { view } = store;
  const parts = { store, clock, random: seededRandom(1), log: silentLog };
  const control = createControlApi({
    ...parts,
    makeJoinToken: unused,
    makeUnlockKey: unused,
    signAccess: unused,
    changeRoot: unused,
  });
  const rootCa = { certPem: '', keyPem: '', joinTokens: { worker: '', manager: '' } };
  await store.transact((tx) =>
    tx.create('cluster', { id: 'c', spec: defaultClusterSpec, rootCa, removedNodes: {}, nextRaftId: 2 }),
  );
  const events: ClusterEvent[] = [];
  store.subscribe((commit) =>
    events.push(...eventsOf(commit, view, clock.now()).filter(({ type }) => type === 'certificate')),
  );
  return {
    store,
    view,
    control,
    events,
    lead(internet?: Internet) {
      const loop = new Certificates({ ...parts, internet });
      loop.start();
      return loop;
    },
    /** Creates or updates a service with these routes. */
    deploy(name: string, routes: string, more?: Partial<ServiceSpec>) {
      const [known, spec] = [view.serviceByName(name), routed(name, routes, more)];
      if (known === undefined) return control.call('service.create', { spec });
      return control.call('service.update', { id: known.id, version: known.meta.version, spec });
    },
    secret(Name: string, text: string) {
      const [known, spec] = [view.secretByName(Name), { Name, Labels: {}, Data: Buffer.from(text).toString('base64') }];
      if (known === undefined) return control.call('secret.create', { spec });
      return control.call('secret.update', { id: known.id, version: known.meta.version, spec });
    },
    set(labels: Labels) {
      const cluster = view.cluster();
      assert(cluster !== undefined, 'no cluster');
      const spec = { ...cluster.spec, Labels: { ...cluster.spec.Labels, ...labels } };
      const unchanged = { rotateWorkerToken: false, rotateManagerToken: false, rotateUnlockKey: false };
      return control.call('cluster.update', { version: cluster.meta.version, spec, ...unchanged });
    },
    served: (host: string) => routingOf(view).certificates.get(host),
    problem(name: string) {
      const service = lookup(view, 'service', name);
      return routesOf(service.spec)
        .map((route) => routeProblem(view, { service, route }))
        .find(Boolean);
    },
  };
}
