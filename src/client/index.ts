export type * from '../model/api-types.ts';
export { defaultHost, type Endpoint, formatAddress, type TlsFiles } from './address.ts';
export { Client, createClient } from './client.ts';
export { DaemonError } from './errors.ts';
export type { Filters } from './request.ts';
export { demultiplex, type LogFrame, lineFrames } from './streams.ts';
