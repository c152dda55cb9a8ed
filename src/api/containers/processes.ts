/** The processes of a container as `ps` shows them: `docker top`. Pure. */

import { unsupported } from '../../lib/errors.ts';
import { getOwn } from '../../lib/record.ts';
import type { ProcessInfo } from '../../model/messages/node-stream.ts';

type Column = (process: ProcessInfo, now: number) => string;

const user: Column = ({ uid }) => (uid === 0 ? 'root' : String(uid));
const pid: Column = (process) => String(process.pid);
const parent: Column = ({ parentPid }) => String(parentPid);
const kilobytes = (bytes: number) => String(Math.round(bytes / 1024));
const share = ({ cpuMs, startedAt }: ProcessInfo, now: number) => (100 * cpuMs) / Math.max(1, now - startedAt);
/** Shows the time of day for a process that started within 24 hours, else the date. */
const started: Column = ({ startedAt }, now) => {
  const time = new Date(startedAt).toISOString();
  return now - startedAt < 24 * 3600_000 ? time.slice(11, 16) : time.slice(5, 10);
};
const time: Column = ({ cpuMs }) => {
  const two = (value: number) => String(Math.floor(value)).padStart(2, '0');
  return [cpuMs / 3600_000, (cpuMs / 60_000) % 60, (cpuMs / 1_000) % 60].map(two).join(':');
};
const terminal: Column = () => '?';
const command: Column = (process) => process.command;

const formats: Readonly<Record<string, Readonly<Record<string, Column>>>> = {
  '-ef': {
    UID: user,
    PID: pid,
    PPID: parent,
    C: (process, now) => String(Math.round(share(process, now))),
    STIME: started,
    TTY: terminal,
    TIME: time,
    CMD: command,
  },
  aux: {
    USER: user,
    PID: pid,
    '%CPU': (process, now) => share(process, now).toFixed(1),
    VSZ: ({ virtualBytes }) => kilobytes(virtualBytes),
    RSS: ({ residentBytes }) => kilobytes(residentBytes),
    TTY: terminal,
    STAT: ({ state }) => state,
    START: started,
    TIME: time,
    COMMAND: command,
  },
};

/**
 * Builds the table of `docker top`. `format` has the arguments of `ps`. Errors: `unimplemented` for
 * others than `-ef` and `aux`.
 */
export function processTable(processes: readonly ProcessInfo[], format: string, now: number) {
  const columns = getOwn(formats, format.replace(/^-aux$/, 'aux') || '-ef');
  if (columns === undefined) throw unsupported(`arguments of ps other than -ef and aux are`);
  const rows = processes.map((process) => Object.values(columns).map((column) => column(process, now)));
  return { Titles: Object.keys(columns), Processes: rows };
}
