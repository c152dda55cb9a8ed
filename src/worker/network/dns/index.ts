/**
 * The names that containers ask 127.0.0.11 for. A process of its own answers them
 * (`src/node/names-process.ts`) and continues while the daemon restarts. `NamesPart` starts that
 * process, sends it changes over a socket, and waits until they are in place.
 */
export { createNamesPart, type NamesPartOptions } from './names-part.ts';
