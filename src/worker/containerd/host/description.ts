/** What this node offers to tasks, for the scheduler. */
import type { Cancel } from '../../../lib/clock.ts';
import { nonEmpty } from '../../../lib/defined.ts';
import { messageOf } from '../../../lib/errors.ts';
import type { NodeDescription } from '../../../model/objects.ts';
import type { GenericResource, Labels } from '../../../model/spec.ts';
import { canEncrypt } from '../../network/kernel/xfrm.ts';
import { watchFolders } from '../../storage/folder-watch.ts';
import { Plugins } from '../../storage/plugins.ts';
import { findProgram } from '../../system/programs.ts';
import type { ExecutorContext } from '../context.ts';
import { type CdiDevice, cdiDevices, cdiFolders, gpusOf } from '../spec/cdi.ts';
import { describeHost } from './host.ts';

interface Settings {
  readonly hostname: string;
  readonly version: string;
  readonly engineLabels: Labels;
  readonly genericResources?: readonly GenericResource[];
}

const cdiDevicesMax = 256;

export async function describeNode(context: ExecutorContext, settings: Settings): Promise<NodeDescription> {
  const { hostname, version, engineLabels, genericResources = [] } = settings;
  const { allowed: allows, broken } = context.devices;
  const host = describeHost(hostname, { version, labels: engineLabels }, await canEncrypt());
  const mayGive = allows.includes('device') || allows.includes('gpu');
  const devices = mayGive ? await cdiDevices(broken) : new Map<string, CdiDevice>();
  const gpus = genericResources.some(isGpu) ? [] : gpusOf(devices);
  const drivers = new Plugins(context.clock).names().map((name) => ({ type: 'Volume', name }));
  return {
    ...host,
    engine: { ...host.engine, plugins: [...host.engine.plugins, ...drivers] },
    resources: { ...host.resources, ...nonEmpty({ GenericResources: [...genericResources, ...gpus] }) },
    ...nonEmpty({ allows }),
    ...(findProgram('rsync') !== undefined && { movesVolumes: true }),
    runtimes: context.ociRuntimes.names(),
    cdiDevices: [...devices.keys()].slice(0, cdiDevicesMax),
  };
}

/**
 * Calls `changed` when volume plugins or CDI devices may have come or gone. Also watches volumes.
 */
export function watchNode({ clock, log, volumes }: ExecutorContext, changed: () => void): Cancel {
  const folders = () => [...new Plugins(clock).folders(), ...cdiFolders];
  const stopVolumes = volumes.watch();
  const stopPlugins = watchFolders(clock, folders, () => {
    volumes.pluginsChanged().catch((error) => log.warn('unmounting volumes', { reason: messageOf(error) }));
    changed();
  });
  return () => {
    stopVolumes();
    stopPlugins();
  };
}

function isGpu({ NamedResourceSpec: named, DiscreteResourceSpec: discrete }: GenericResource): boolean {
  return (named ?? discrete)?.Kind?.toLowerCase() === 'gpu';
}
