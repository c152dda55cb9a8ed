/** The operator's commands on objects that hold no files of an application. */
import { imageOf, push } from '../pushes.ts';
import type { Terminal } from './terminal.ts';

/** Creates the config or the network, or removes the one that is there. */
export function createOrRemove(terminal: Terminal): Promise<unknown> {
  const spec = { Name: 'spare', Labels: {} };
  const table = terminal.oneIn(2) ? 'config' : 'network';
  const { id } = [...(terminal.view?.list(table) ?? [])].find((one) => one.spec.Name === spec.Name) ?? {};
  if (id !== undefined) return terminal.call(`remove a ${table}`, `${table}.remove`, { id });
  if (table === 'config') return terminal.call('create a config', 'config.create', { spec: { ...spec, Data: 'eA==' } });
  return terminal.call('create a network', 'network.create', { spec: { ...spec, Driver: 'overlay' } });
}

/** Gives a secret of the repository or of a receiver a new version that means the same. */
export async function rotateSecret(terminal: Terminal): Promise<void> {
  const { view } = terminal;
  const secret = view?.secretByName(terminal.pick([...view.list('secret')])?.spec.Name ?? '');
  if (secret === undefined) return;
  const { id, meta, spec } = secret;
  const request = { id, version: meta.version, spec: { ...spec, Data: btoa(`${atob(spec.Data)}\n`) }, roll: true };
  await terminal.call(`rotate the secret ${spec.Name}`, 'secret.update', request);
}

export const builds = [1, 2, 3];

export function pushBuild(terminal: Terminal, build: number): Promise<unknown> {
  const image = imageOf(`build ${build}`, { bytes: 1_000 });
  return terminal.run('push an image', ({ images }) => push(images, image, '1'));
}
