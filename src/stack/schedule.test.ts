import { expect, test } from 'vitest';
import { ownLabels } from '../model/services/labels.ts';
import { loadStack, planStack } from './index.ts';

/** The first of `lines` is line 4. */
async function plan(...lines: string[]) {
  const text = ['services:\n  a:', 'image: busybox', ...lines].join('\n    ');
  const loaded = await loadStack({
    files: ['-'],
    cwd: import.meta.dirname,
    environment: {},
    readStdin: async () => Buffer.from(text),
  });
  return {
    spec: (await planStack('st', loaded)).services.find(({ spec }) => spec.Name === 'st_a').spec,
    warnings: loaded.notices.map(({ text }) => text),
  };
}

const limited = 'deploy: { resources: { limits: { cpus: "1" } } }';

test.each([
  [['x-schedule: 61 * * * *'], '"61 * * * *": invalid value for minute: 61'],
  [['x-schedule: 0 30 3 * * *'], '"0 30 3 * * *": use five fields'],
  [['x-schedule: "@reboot"'], '"@reboot": use five fields'],
  [['x-schedule: $UNSET'], '"": use five fields'],
  [['x-schedule: 0 0 30 2 *'], '"0 0 30 2 *": that date never comes'],
  [['x-schedule-timezone: Mars/Base', 'x-schedule: "@daily"'], 'unknown time zone "Mars/Base"'],
  [['x-schedule-overlap: queue', 'x-schedule: "@daily"'], 'use skip or replace, not "queue"'],
  [['x-schedule: "@daily"', 'deploy: { mode: global }'], '"@daily" needs a job'],
  [['x-schedule: "@daily"', 'deploy: { replicas: 0 }'], 'needs at least one replica'],
  [['deploy: { labels: [tscluster.schedule=@daily] }'], '"@daily" needs a job'],
  [['x-autoscale: min=3,max=2,cpu=70', limited], '"min=3,max=2,cpu=70": min is above max'],
  [['x-autoscale: min=0,max=2,cpu=70', limited], 'min must be between 1'],
  [['x-autoscale: max=2', limited], 'it needs max and cpu'],
  [['x-autoscale: max=2,cpu=95', limited], 'use cpu=90 or less'],
  [['x-autoscale: max=2,cpu=70'], 'needs a CPU reservation or limit'],
  [['x-autoscale: max=2,cpu=70', 'deploy: { mode: global }'], 'needs the mode replicated'],
])('%j is refused with its line', async (lines, text) => {
  await expect(plan(...lines)).rejects.toThrow(text);
  await expect(plan(...lines)).rejects.toThrow(':4: services.a.');
});

test('x-schedule makes a job', async () => {
  const { spec } = await plan('x-schedule: "@daily"');
  expect(spec).toMatchObject({ Mode: { ReplicatedJob: {} }, Labels: { 'tscluster.schedule': '@daily' } });
});

test("swarm-cronjob's labels get a hint, and change nothing", async () => {
  const { spec, warnings } = await plan('deploy: { replicas: 0, labels: [swarm.cronjob.schedule=@daily] }');
  expect(warnings).toEqual([expect.stringContaining('x-schedule')]);
  expect(spec).toMatchObject({ Mode: { Replicated: { Replicas: 0 } }, Labels: { 'swarm.cronjob.schedule': '@daily' } });
});

test('a dependency on a scheduled job gets a warning, and no wait', async () => {
  const { spec, warnings } = await plan(
    'depends_on: { b: { condition: service_completed_successfully } }\n  b:',
    'image: busybox',
    'x-schedule: "@daily"',
  );
  expect(warnings).toEqual([expect.stringContaining('services.a: it does not wait for b')]);
  expect(ownLabels.dependsOn.read(spec.Labels)).toEqual([]);
});

test('node.services names a service of the file in full, and others as they are written', async () => {
  const { spec } = await plan('deploy: { placement: { constraints: [node.services != a, node.services==db] } }');
  expect(spec.TaskTemplate.Placement.Constraints).toEqual(['node.services!=st_a', 'node.services==db']);
});
