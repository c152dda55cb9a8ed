/**
 * Mutants for the checks of `operator/data`: one or more for each rule that guards a service's
 * data, and one at the edge of each excuse. Each scene passes with the real product, and depends on no seed.
 */

import { afterEach, expect, test, vi } from 'vitest';
import { sleep } from '../../src/lib/clock.ts';
import * as update from '../../src/model/releases/update.ts';
import * as mounts from '../../src/model/volumes/container-mounts.ts';
import * as data from '../../src/model/volumes/data.ts';
import * as servers from '../../src/model/volumes/database-servers.ts';
import * as keptModel from '../../src/model/volumes/kept.ts';
import * as databaseRisks from '../../src/volumes/checks/database-risks.ts';
import * as formerData from '../../src/volumes/checks/former-data.ts';
import * as leftFiles from '../../src/volumes/checks/left-files.ts';
import * as kept from '../../src/volumes/kept.ts';
import { postgresFolder, siteFolder } from './operator/data/applications.ts';
import { serviceNames, stacks } from './operator/data/commands.ts';
import { bind, change, playScript, type Script, type Step, volume } from './operator/data/script.ts';

afterEach(() => void vi.restoreAllMocks());

/** Puts `change` in a function's place, and gives it the real one first. */
function wrap(
  module: object,
  name: string,
  change: (real: (...args: never[]) => unknown, ...args: never[]) => unknown,
) {
  const real = module[name];
  vi.spyOn(module, name).mockImplementation((...args) => change(real, ...args));
}

/** The leader passes each change of which `holds` is true, although it leaves files. */
function overlook(holds: (place: never) => unknown): () => void {
  return () =>
    wrap(leftFiles, 'findLeftFiles', (real, sight, place) => (holds(place) ? undefined : real(sight, place)));
}

/** The leader records other kept volumes than it should. */
function misrecord(change: (records: readonly never[], service: never, task: never) => unknown): () => void {
  return () =>
    wrap(kept, 'decideKeptVolumes', (real, view, service, task) => change(real(view, service, task), service, task));
}

/** No task with this image gets a kept volume, and the comparison does not foresee that. */
function unmountFor(image: string): () => void {
  return () => {
    overlook(() => true)();
    wrap(keptModel, 'mountKeptVolumes', (real, keeper, slot, spec) =>
      real(spec.ContainerSpec.Image === image ? { spec: keeper.spec } : keeper, slot, spec),
    );
  };
}

const ignorePaths = () =>
  wrap(databaseRisks, 'findPlace', (real, view, subject, mount) => real(view, subject, mount, mount.Target));

const uploads = `${siteFolder}/uploads`;

interface Mutant extends Script {
  readonly name: string;
  readonly mutate: Step;
  readonly complaint: RegExp;
}

const [forgets, freezes, blocks] = [/^forgets: .* lacks/, /^freezes: /, /^blocks: /];

const mutants: readonly Mutant[] = [
  {
    name: 'rule 1: a bind that counts as no data',
    first: { mounts: [bind('one')] },
    mutate: () => wrap(data, 'isDataMount', (real, mount) => mount.Type !== 'bind' && real(mount)),
    steps: [change({ mounts: [bind('two')] })],
    complaint: forgets,
  },
  {
    name: "rule 2: a mount one level up that passes for Docker's client",
    first: { mounts: [volume('d')] },
    mutate: ignorePaths,
    steps: [change({ mounts: [volume('d', '/srv')] }, { client: 'docker' })],
    complaint: forgets,
  },
  {
    name: 'rule 2: an added PGDATA that passes for service update',
    first: { image: 'postgres:17', mounts: [volume('d', postgresFolder)] },
    mutate: ignorePaths,
    steps: [change({ pgData: `${postgresFolder}/pgdata` }, { client: 'service update' })],
    complaint: forgets,
  },
  {
    name: "rule 2: a tmpfs in the volume's own place that passes like one below it",
    first: { mounts: [volume('d')] },
    mutate: overlook(({ next }) => next?.Type === 'tmpfs'),
    steps: [change({ mounts: [{ type: 'tmpfs', target: siteFolder }] })],
    complaint: forgets,
  },
  {
    name: 'rule 2: another volume that passes because it is read-only',
    first: { mounts: [volume('d')] },
    mutate: overlook(({ next }) => next?.ReadOnly),
    steps: [change({ mounts: [{ ...volume('e'), isReadOnly: true }] })],
    complaint: forgets,
  },
  {
    name: 'rule 3: a silent node that counts as empty',
    first: { mounts: [volume('d')] },
    mutate: () =>
      wrap(leftFiles, 'findLeftFiles', (real, sight, place) => {
        const asEmpty = (reply) => (reply === 'unknown' ? { volumes: [] } : reply);
        return real({ ...sight, look: (...question) => asEmpty(sight.look(...question)) }, place);
      }),
    steps: [
      (_, { tokens, network }) => network.cut(tokens.running[0].host.name),
      change({ mounts: [volume('e')] }, { client: 'service update' }),
      (_, { network }) => network.healAll(),
    ],
    complaint: forgets,
  },
  {
    name: 'rule 4: a plan that sees no rename',
    first: { image: 'site:empty-1' },
    mutate: () => wrap(formerData, 'listLeftByRename', () => []),
    steps: [change({ name: serviceNames[1] })],
    complaint: forgets,
  },
  {
    name: 'rule 5: a printed flag without effect',
    first: { mounts: [volume('d')] },
    mutate: () => wrap(keptModel, 'withLeftVolumes', (real, spec) => real(spec, [])),
    steps: [change({ mounts: [volume('e')] }, { client: 'service update', consents: true })],
    complaint: blocks,
  },
  {
    name: 'rule 5: a consent for one volume that counts for another',
    first: { mounts: [volume('d'), volume('e', uploads)] },
    mutate: overlook(({ spec }) => 'tscluster.leave-volume' in spec.Labels),
    steps: [change({ mounts: [] }, { client: 'docker', leaves: ['shop_e'] })],
    complaint: forgets,
  },
  {
    name: 'rule 6: an image without the VOLUME that gives the volume up',
    first: { image: 'site:empty-1' },
    mutate: unmountFor('site:plain-1'),
    steps: [change({ image: 'site:plain-1' })],
    complaint: forgets,
  },
  {
    name: 'rule 6: a rollback to another image that leaves a volume which no image has filled',
    first: { image: 'site:empty-1', writes: 'never' },
    mutate: unmountFor('site:empty-1'),
    steps: [change({ image: 'site:empty-2', writes: 'at the start' }), (commands) => commands.rollBack()],
    complaint: forgets,
  },
  {
    name: "rule 6: a rollback that runs on the later image's files",
    first: { image: 'site:filled-1', writes: 'never' },
    mutate: misrecord((records) => records.map(({ filledBy: _, ...record }) => record)),
    steps: [change({ image: 'site:filled-2', writes: 'at the start' }), (commands) => commands.rollBack()],
    complaint: freezes,
  },
  {
    name: 'rule 6: a rollback that brings back a left volume, although it undoes no consent',
    first: { image: 'site:empty-1' },
    mutate: () => wrap(keptModel, 'reviveKeptVolumes', (real, keeper, at) => real(keeper, { ...at, to: 0 })),
    steps: [
      change({ replicas: 2 }, { consents: true }),
      change({ replicas: 1, image: 'site:empty-2' }),
      change({ image: 'site:empty-1' }),
      change({ image: 'site:empty-2' }),
      (commands) => commands.rollBack(),
    ],
    complaint: forgets,
  },
  {
    name: 'rule 6: the only replica left whose volume counts as given up',
    first: { image: 'site:empty-1', replicas: 2, hasRoute: true },
    mutate: misrecord((records) => records.map((record) => ({ ...record, unusedSince: 1 }))),
    steps: [change({ replicas: 1 }), change({ image: 'site:empty-2' })],
    complaint: forgets,
  },
  {
    name: 'rule 6: a service that gets the volume of its namesake in another stack',
    first: { image: 'site:empty-1' },
    mutate: () =>
      wrap(kept, 'listInheritedVolumes', (real, view, spec) =>
        real(view, { ...spec, Labels: { ...spec.Labels, 'com.docker.stack.namespace': stacks[0] } }),
      ),
    steps: [(commands) => commands.remove(), change({ stack: stacks[1] })],
    complaint: /^forgets: .* of shop_eu has shop#/,
  },
  {
    name: 'rule 6: a consent that is forgotten with its service, although its release has run',
    first: { image: 'site:empty-1' },
    mutate() {
      misrecord((records) => records.map(({ unusedSince: _, ...record }) => record))();
      wrap(formerData, 'listLeftByCreation', (real, view, spec) => real(view, spec, []));
    },
    steps: [
      change({ mounts: [volume('d')] }, { consents: true }),
      (commands) => commands.remove(),
      (commands) => commands.repeat(),
    ],
    complaint: blocks,
  },
  {
    name: "rule 6: an image's new VOLUME that hides the files above it",
    first: { image: 'site:empty-above' },
    mutate: () => wrap(mounts, 'planMounts', (real, layout) => real(layout).map(({ within: _, ...one }) => one)),
    steps: [change({ image: 'site:empty-1' })],
    complaint: /^covers: /,
  },
  {
    name: "rule 6: a new image's filled VOLUME that also deletes the files which it hides",
    first: { mounts: [volume('d', '/srv')], writes: 'at the stop' },
    mutate: (_, { agents }) => {
      for (const { volumes, programs } of agents) {
        const started = programs.started.bind(programs);
        programs.started = (task) => {
          if (task.spec.ContainerSpec.Image === 'site:filled-1') volumes.disk.contents.delete('shop_d');
          started(task);
        };
      }
    },
    steps: [(commands) => commands.act('restart'), change({ image: 'site:filled-1' })],
    complaint: /^covers: /,
  },
  {
    name: 'rule 7: a site that starts first until it has written',
    first: { image: 'site:empty-1', writes: 'at the stop', hasRoute: true },
    mutate: () => wrap(keptModel, 'withKeptOrders', (real, keeper) => real({ ...keeper, mayKeep: undefined })),
    steps: [change({ image: 'site:empty-2' })],
    complaint: forgets,
  },
  {
    name: 'rule 7: an unfilled volume above a named one that follows the image',
    first: { image: 'site:empty-1', mounts: [volume('d', uploads)] },
    mutate: () =>
      wrap(data, 'followsImage', (real, container, one) => real(container, { ...one, hasImageFiles: true })),
    steps: [change({ image: 'site:empty-2' })],
    complaint: forgets,
  },
  {
    name: 'rule 8: no replicas that count as one',
    first: { image: 'site:empty-1', replicas: 3 },
    mutate: () =>
      wrap(update, 'respecced', (real, ...args) => ({ ...real(...args), lastSize: 1, previousSpec: undefined })),
    steps: [(commands, { clock }) => commands.pause(() => sleep(clock, 8_000))],
    complaint: blocks,
  },
  {
    name: 'rule 9: a variable alone that makes a site stop first, like a database',
    first: { pgData: postgresFolder, hasRoute: true, order: 'start-first' },
    mutate: () =>
      wrap(servers, 'databaseOf', (real, spec) => {
        const { ContainerSpec: container } = spec.TaskTemplate;
        const hasVariable = container.Env?.some((one) => one.startsWith('PGDATA='));
        return real(
          hasVariable ? { ...spec, TaskTemplate: { ContainerSpec: { ...container, Image: 'postgres' } } } : spec,
        );
      }),
    steps: [change({ image: 'site:plain-2' }, { client: 'docker' })],
    complaint: /^last-server: /,
  },
];

test.each(mutants)('the checkers notice $name', async (mutant) => {
  await playScript(mutant);
  const complaint = await playScript(mutant, mutant.mutate).then(
    () => 'no complaint',
    ({ kind, message }) => `${kind}: ${message}`,
  );
  expect(complaint).toMatch(mutant.complaint);
});
