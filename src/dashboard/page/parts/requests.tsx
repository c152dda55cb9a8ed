/** The newest requests that the proxies have answered, as `route logs` lists them. */

import { useState } from 'preact/hooks';
import { asSentence } from '../../../lib/text.ts';
import type { ApiLoggedRequest } from '../../../model/messages/routes.ts';
import type { Level } from '../../../presentation/health.ts';
import { timeText } from '../format.ts';
import { useCall, useTick } from '../hooks.ts';
import { CallError, Section } from './basics.tsx';
import { Table } from './table.tsx';

export function Requests() {
  const [status, setStatus] = useState('');
  const { data, error } = useCall('requests', { status }, useTick(10_000));
  const filter = (
    <select aria-label="Status of requests" value={status} onChange={(event) => setStatus(event.currentTarget.value)}>
      <option value="">Any status</option>
      {['2xx', '3xx', '4xx', '5xx'].map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
  return (
    <Section title="Recent requests" note={filter}>
      <CallError text={error} />
      {data && (
        <Table
          label="Recent requests"
          rows={data.requests.map((request, at) => ({ ...request, id: `${at}` }))}
          columns={{
            Request: ({ Method, Host, Path }) => `${Method} ${Host}${Path}`,
            Status: ({ Status }) => ({ text: `${Status}`, order: Status, level: rateStatus(Status) }),
            'Answered by': drawAnswerer,
            Duration: ({ DurationMs }) => ({ text: `${DurationMs}ms`, order: DurationMs }),
            Client: drawClient,
            Time: ({ Time }) => ({ text: timeText(Date.parse(Time)), order: Date.parse(Time) }),
          }}
        />
      )}
      {data?.warnings.map((text) => (
        <p key={text} class="muted footnote">
          {asSentence(text)}
        </p>
      ))}
    </Section>
  );
}

/**
 * Draws what answered a request. A listed task is named by its slot, and a dropped task by its
 * short id, which leaves room for the path.
 */
function drawAnswerer({ Task = 'the proxy', Reason }: ApiLoggedRequest) {
  const name = Task.replace(/\.\w{25}$/, '').replace(/^(\w{12})\w{13}$/, '$1');
  const view = (
    <>
      <span title={Task}>{name}</span>
      {Reason && <p class="muted wrap cause">{Reason}</p>}
    </>
  );
  return { text: `${name} ${Reason ?? ''}`, view };
}

/** Draws who sent a request: the address, the user of `auth`, and on hover the program. */
function drawClient({ Client, User, UserAgent }: ApiLoggedRequest) {
  const text = User === undefined ? Client : `${Client} (${User})`;
  return { text, view: <span title={UserAgent}>{text}</span> };
}

/** Gives an HTTP status its colour. A client's mistake is no trouble of the cluster. */
function rateStatus(status: number): Level {
  if (status >= 500) return 'critical';
  return status >= 100 && status < 400 ? 'ok' : 'idle';
}
