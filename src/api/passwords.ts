/** Masks the passwords in the options of volume and log drivers. Pure. */

import { defined } from '../lib/defined.ts';
import type { Cluster, Service } from '../model/objects.ts';
import type { Labels, Mount, ServiceSpec, TaskSpec } from '../model/spec.ts';
import { redactOptions } from '../model/values/volume-options.ts';
import { hideServiceValues } from './hidden-values.ts';

/**
 * Masks the passwords, variables and arguments of a service. Use this only for clients that cannot
 * update services: the others post the spec back as they read it, and would store the masks.
 */
export function maskService(service: Service): Service {
  const { spec, previousSpec, next } = service;
  return {
    ...service,
    spec: hideServiceValues(maskServiceSpec(spec)),
    ...(previousSpec && { previousSpec: hideServiceValues(maskServiceSpec(previousSpec)) }),
    ...(next?.spec && { next: { ...next, spec: hideServiceValues(maskServiceSpec(next.spec)) } }),
  };
}

export function maskServiceSpec(spec: ServiceSpec): ServiceSpec {
  return { ...spec, TaskTemplate: maskTaskSpec(spec.TaskTemplate) };
}

export function maskTaskSpec(spec: TaskSpec): TaskSpec {
  const { ContainerSpec: container, LogDriver: log } = spec;
  return {
    ...spec,
    ContainerSpec: { ...container, ...defined({ Mounts: container.Mounts?.map(maskMount) }) },
    ...(log && { LogDriver: maskDriver(log) }),
  };
}

export function maskCluster(cluster: Cluster): Cluster {
  const { spec } = cluster;
  const log = spec.TaskDefaults.LogDriver;
  if (log === undefined) return cluster;
  return { ...cluster, spec: { ...spec, TaskDefaults: { ...spec.TaskDefaults, LogDriver: maskDriver(log) } } };
}

function maskMount(mount: Mount): Mount {
  const { VolumeOptions: volume } = mount;
  if (volume?.DriverConfig === undefined) return mount;
  return { ...mount, VolumeOptions: { ...volume, DriverConfig: maskDriver(volume.DriverConfig) } };
}

function maskDriver<D extends { readonly Options?: Labels }>(driver: D): D {
  return driver.Options === undefined ? driver : { ...driver, Options: redactOptions(driver.Options) };
}
