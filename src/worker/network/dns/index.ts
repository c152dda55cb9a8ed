/**
 * Container DNS at 127.0.0.11. A separate process (`src/node/daemon/dns-process.ts`) serves it, so
 * that it survives daemon restarts. `NamesPart` starts that process, sends it changes over a
 * socket, and waits until they are applied.
 */
export { createNamesPart, type NamesPartOptions } from './names-part.ts';
