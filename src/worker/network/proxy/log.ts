/** Reads the lines of HAProxy's log, in the format that `config.ts` sets. Pure. */
import { defined } from '../../../lib/defined.ts';
import {
  type LoggedRequest,
  loggedPathCharsMax,
  loggedRequestsMax,
  matchesQuery,
  type RouteLog,
  type RouteLogQuery,
} from '../../../model/route-log.ts';

/** By HAProxy's termination state: who ended the request, and in which phase (its manual, 8.5). */
const reasons: Readonly<Record<string, string>> = {
  SC: 'the task refused the connection, or cannot be reached',
  sC: 'the task did not accept the connection in time',
  SH: 'the task closed the connection without an answer',
  sH: 'the task did not answer in time',
  PH: 'the answer of the task is not valid HTTP, or its headers are too many or too large',
  SD: 'the task closed the connection during its answer',
  SL: 'the task closed the connection during its answer',
  sD: 'the task fell silent during its answer',
  PD: 'the body is cut, or not valid HTTP',
  PR: 'the host or the path is not valid',
  C: 'the client left',
  c: 'the client fell silent',
  K: 'the node of the task is down',
  R: 'the proxy is out of memory, files or ports',
};
/** As in nginx. HAProxy logs -1 or 400, and sends neither to anybody. */
const clientLeftStatus = 499;

/** A line's first word, `PID.NUMBER`, is the cursor. */
export function logOf(ring: string, query: RouteLogQuery): RouteLog {
  const lines = ring.split('\n').filter((line) => /^\d+\.\d+ /.test(line));
  const { after = '' } = query;
  const seen = lines.findLastIndex((line) => line.startsWith(`${after} `));
  const requests = lines
    .slice(seen + 1)
    .flatMap(requestOf)
    .filter((request) => matchesQuery(request, query));
  const isOverrun = seen < 0 && lines[0]?.split('.')[0] === after.split('.')[0];
  return {
    requests: requests.slice(-loggedRequestsMax),
    cursor: lines.at(-1)?.split(' ')[0] ?? '',
    hasGap: query.after !== undefined && (isOverrun || requests.length > loggedRequestsMax),
  };
}

function requestOf(line: string): LoggedRequest | [] {
  const [, router, at, ms, code, state = '', server = '', client = '', host = '', method = '', path = ''] =
    line.split(' ');
  // The client got the answer of the second try, which has a line of its own.
  if (router === 'first' && code === '502' && state.endsWith('H')) return [];
  const taskId = server.includes(':') ? server.split(':')[0] : undefined;
  return defined({
    at: Number(at),
    durationMs: Math.max(0, Number(ms)),
    status: statusOf(state, Number(code)),
    client,
    host,
    method: method.slice(0, 32),
    // Some servers put the id of a session behind a semicolon.
    path: path.replace(/[?;].*/, '').slice(0, loggedPathCharsMax),
    taskId,
    reason: reasonOf(state, Number(code), taskId),
  });
}

/** A code below 100 says that no answer was sent. */
function statusOf(state: string, code: number): number {
  if (/^C[RQCH]/.test(state)) return clientLeftStatus;
  if (code >= 100) return code;
  return /^c/i.test(state) ? clientLeftStatus : 502;
}

function reasonOf(state: string, code: number, taskId: string | undefined): string | undefined {
  if (taskId === undefined && state === 'SC') return 'no task of the service is running and healthy';
  if (taskId === undefined && code === 403) return 'the route does not allow this address';
  // The task ended during an upload, which HAProxy counts as the phase of the answer.
  if (code < 100 && state.startsWith('S')) return reasons['SH'];
  return reasons[state] ?? reasons[state.charAt(0)];
}
