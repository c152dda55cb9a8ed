import { expect, test } from 'vitest';
import type { AssignedTask } from '../../../model/messages/assignment.ts';
import { toReferences } from '../../../model/services/secret-variables.ts';
import type { ConfigSpec } from '../../../model/spec.ts';
import { TaskState } from '../../../model/task-state.ts';
import { templateContext } from '../../../tasks/name.ts';
import type { TaskFile } from '../../storage/task-files.ts';
import { type MountContext, taskMounts } from './mounts.ts';

const base64 = (text: string) => Buffer.from(text).toString('base64');

/** What is written for a service with a secret, a config with this content, and two variables. */
async function written(content: string, templating: Pick<ConfigSpec, 'Templating'>): Promise<string> {
  const file = (Name: string) => ({ Name, UID: '0', GID: '0', Mode: 0o444 });
  const task = {
    id: 't1',
    serviceId: 's1',
    serviceName: 'web',
    serviceLabels: {},
    slot: 2,
    nodeId: 'n1',
    specVersion: 1,
    endpoint: {},
    desired: TaskState.running,
    spec: {
      ContainerSpec: {
        Image: 'x',
        Env: ['LEVEL=info', 'NAME=web-{{.Task.Slot}}'],
        Secrets: toReferences([{ SecretID: 'a', SecretName: 'st_pw', File: file('password'), variable: 'PW' }]),
        Configs: [{ ConfigID: 'b', ConfigName: 'st_conf', File: file('/conf') }],
      },
    },
  } satisfies Partial<AssignedTask>;
  let files: readonly TaskFile[] = [];
  await taskMounts({
    task,
    image: { volumes: [], env: [], entrypoint: [], command: [] },
    templates: templateContext(task, { hostname: 'h1', platform: { architecture: 'x86_64', os: 'linux' } }),
    dependencies: {
      secret: () => ({ spec: { Name: 'st_pw', Labels: {}, Data: base64('hush') } }),
      config: () => ({ spec: { Name: 'st_conf', Labels: {}, Data: base64(content), ...templating } }),
    },
    taskFiles: { write: async (_id: string, all: readonly TaskFile[]) => ((files = all), []) },
    sandbox: { hostsPath: '', resolvConfPath: '', hostnamePath: '' },
  } as unknown as MountContext);
  return Buffer.from(files[1]?.data ?? '', 'base64').toString();
}

test('a config that is a template is expanded for its task, with the task’s variables and secrets', async () => {
  const content = 'on {{.Node.Hostname}}: {{ env "NAME" }} {{env "LEVEL"}}{{env "NONE"}} {{ secret "password" }}';
  expect(await written(content, { Templating: { Name: 'golang' } })).toBe('on h1: web-2 info hush');
  expect(await written(content, {})).toBe(content);
  expect(await written('{{env "PW"}}', { Templating: { Name: 'golang' } })).toBe('hush');
  await expect(written('{{secret "other"}}', { Templating: { Name: 'golang' } })).rejects.toThrow(
    'a template names secret "other", which the service does not have',
  );
});

test('templates in the options and labels of a volume are expanded for its task', async () => {
  const VolumeOptions = {
    Labels: { of: '{{.Service.Name}}' },
    DriverConfig: { Options: { type: 'nfs', device: ':/srv/{{.Task.Slot}}', o: 'addr={{.Node.Hostname}}' } },
  };
  const Mounts = [
    { Type: 'volume', Source: 'a', Target: '/a', VolumeOptions },
    { Type: 'volume', Source: 'b-{{.Task.Slot}}', Target: '/b', VolumeOptions: { Labels: VolumeOptions.Labels } },
  ];
  const task = { id: 't1', serviceId: 's1', serviceName: 'web', serviceLabels: {}, slot: 2, nodeId: 'n1' };
  const made: unknown[] = [];
  const make = async (request: unknown) => (made.push(request), '/volume');
  await taskMounts({
    task: { ...task, spec: { ContainerSpec: { Image: 'x', Mounts } } },
    image: { volumes: [], env: [], entrypoint: [], command: [] },
    templates: templateContext(task, { hostname: 'h1', platform: { architecture: 'x86_64', os: 'linux' } }),
    volumes: { use: make },
    canProtectSubmounts: async () => true,
    taskFiles: { write: async () => [] },
    sandbox: { hostsPath: '', resolvConfPath: '', hostnamePath: '' },
  } as unknown as MountContext);
  expect(made).toMatchObject([
    { fileSystem: { type: 'nfs', device: ':/srv/2', options: 'addr=h1' } },
    { name: 'b-2', labels: { of: 'web' } },
  ]);
});
