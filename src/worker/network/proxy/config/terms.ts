/** The terms that several sections of HAProxy's configuration use. Pure. */
import { type RouteRow, routeFields, unset } from '../layout.ts';

/** Returns the sample of a field of the row that the variable `row` holds. */
export const field = (name: keyof RouteRow, row = 'route'): string =>
  `var(txn.${row}),field(${routeFields.indexOf(name) + 1},|)`;
/** Returns the condition that a field does not apply to the request's route. */
export const lacks = (name: keyof RouteRow): string => `{ ${field(name)} -m str -- ${unset} }`;
/** Returns the condition that a variable of the request is set. */
export const has = (variable: string): string => `{ var(txn.${variable}) -m found }`;
export const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1);

export const isGrpc = `-m reg '^application/grpc($|[+;])'`;
/**
 * The edge gives this header to each request that it will not repeat. The router `last` gets these
 * and all second tries, so there a request without it is a second try.
 */
export const onlyTryMark = 'x-tscluster-only-try';
/**
 * Marks what is to be compressed. As a header of a request, it is the edge's offer to compress. In
 * front of an answer's content type, it is the router's wish for that.
 */
export const gzipMark = 'x-tscluster-gzip';
/**
 * The oldest HAProxy that is known to show a cut answer over HTTP/2, and to compress a stream
 * without delaying it. Ubuntu 24.04 has a later one among its updates.
 */
export const http2Version = '2.8.15';

/** Leaves room for a path, even if a visitor's headers are all escapes. */
export const logLineBytesMax = 3_072;
