/**
 * Compiles only while the converters give every field that clients read. Return types would not do:
 * they let a renamed optional field pass, and refuse the fields that only Docker's clients read.
 */
import type { ApiRecovery } from '../model/messages/api-recovery.ts';
import type * as api from '../model/messages/api-types.ts';
import type { convertConfig } from './configs/convert.ts';
import type { inspectedContainer, listedContainer } from './containers/convert.ts';
import type { containerStats } from './containers/stats.ts';
import type { convertNetwork } from './networks/convert.ts';
import type { convertNode, managerStatus } from './nodes/convert.ts';
import type { convertReport } from './recovery/handlers.ts';
import type { convertSecret } from './secrets/convert.ts';
import type { convertService, serviceStatus } from './services/convert.ts';
import type { convertCluster, convertSwarm } from './swarm/convert.ts';
import type { convertInfo, convertVersion } from './system/convert.ts';
import type { convertTask } from './tasks/convert.ts';
import type { toVolumeDocuments } from './volumes/convert.ts';

type Field<T, Key> = T extends unknown ? (Key extends keyof T ? NonNullable<T[Key]> : never) : never;
type NamedKeys<T> = keyof { [Key in keyof T as string extends Key ? never : Key]: 0 } & keyof T;

/** The names of the fields of `Read`, at any depth, that `Given` never has. */
type Missing<Given, Read> = Read extends readonly (infer Item)[]
  ? Missing<Field<Given, number>, Item>
  : Read extends object
    ? {
        [Key in NamedKeys<Read>]-?: [Field<Given, Key>] extends [never] ? Key : Missing<Field<Given, Key>, Read[Key]>;
      }[NamedKeys<Read>]
    : never;

type Lacks<Convert extends (...args: never) => Read, Read> = Missing<ReturnType<Convert>, Read>;
type None<Names extends never> = Names;

export type Conformance = [
  None<Lacks<typeof convertService, Omit<api.ApiService, 'ServiceStatus'>>>,
  None<Lacks<typeof serviceStatus, api.ApiService['ServiceStatus']>>,
  None<Exclude<Lacks<typeof convertTask, api.ApiTask>, 'Output' | 'NeverHealthy'>>, // the handlers add them
  None<Lacks<typeof convertNode, Omit<api.ApiNode, 'ManagerStatus'>>>,
  None<Lacks<typeof managerStatus, api.ApiNode['ManagerStatus']>>,
  None<Lacks<typeof convertSecret, api.ApiSecret>>,
  None<Lacks<typeof convertConfig, api.ApiConfig>>,
  None<Lacks<typeof convertNetwork, api.ApiNetwork>>,
  None<Lacks<typeof toVolumeDocuments, readonly api.ApiVolume[]>>,
  None<Lacks<typeof listedContainer, api.ApiContainer>>,
  None<Lacks<typeof inspectedContainer, api.ApiContainerDetails>>,
  None<Lacks<typeof containerStats, api.ApiStats>>,
  None<Lacks<typeof convertSwarm, api.ApiSwarm>>,
  None<Lacks<typeof convertCluster, api.ApiCluster>>,
  None<Lacks<typeof convertInfo, api.ApiInfo>>,
  None<Lacks<typeof convertVersion, api.ApiVersion>>,
  None<Lacks<typeof convertReport, ApiRecovery>>,
];
