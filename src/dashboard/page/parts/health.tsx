/** The head of the overview: the cluster in a sentence, and what is wrong with it. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { asSentence, plural } from '../../../lib/text.ts';
import { health, quorumText } from '../../../live/health.ts';
import type { ClusterState } from '../../../live/state.ts';
import { type Trouble, troublesOf } from '../../../live/trouble.ts';
import type { Finding } from '../../../model/messages/doctor.ts';
import { linkTo } from '../format.ts';
import { useAbout, useCall, useTick } from '../hooks.ts';
import { Ago, Badge } from './basics.tsx';

const troublesStep = 6;

/** Read-only access may not run `doctor`. */
export function Health({ state }: { state: ClusterState }) {
  return useAbout()?.canChange ? <Examined state={state} /> : <Troubles state={state} findings={[]} />;
}

function Examined({ state }: { state: ClusterState }) {
  const [not, setNot] = useState('');
  const { data, error } = useCall('doctor', { not }, useTick(60_000));
  return (
    <Troubles state={state} findings={data?.findings ?? []}>
      {data === undefined || `${data.at}` === not ? (
        `Doctor ${error === undefined ? 'is checking…' : `could not check: ${error}`}`
      ) : (
        <>
          Doctor checked <Ago at={data.at} />{' '}
          <button type="button" onClick={() => setNot(`${data.at}`)}>
            Check again
          </button>
        </>
      )}
    </Troubles>
  );
}

function Troubles({
  state,
  findings,
  children,
}: {
  state: ClusterState;
  findings: readonly Finding[];
  children?: ComponentChildren;
}) {
  const [shown, setShown] = useState(troublesStep);
  const troubles = troublesOf(state, findings, useAbout()?.warnings ?? []);
  const running = [...state.services.values()].reduce((sum, service) => sum + service.running, 0);
  const [isLive, level] = [state.error === '', troubles[0]?.level];
  const text = `${plural(troubles.length, 'problem')} ${troubles.length === 1 ? 'needs' : 'need'} attention.`;
  return (
    <>
      <header class="health">
        <div>
          <h1 aria-live="polite">
            <Badge status={isLive && level ? { level, text } : health(state)} />
          </h1>
          <p class="muted">
            {isLive ? `${plural(running, 'task')} running. ${quorumText(state)}` : 'This is the last known state.'}
          </p>
        </div>
        <p class="muted">{isLive && children}</p>
      </header>
      {level && (
        <section class="troubles" aria-label="Problems">
          <ol>{troubles.slice(0, shown).map(item)}</ol>
          {troubles.length > shown && (
            <button type="button" onClick={() => setShown(troubles.length)}>
              Show {troubles.length - shown} more
            </button>
          )}
        </section>
      )}
    </>
  );
}

function item({ subject, reason, remedy, ...status }: Trouble) {
  const href = subject === undefined ? '#/nodes' : linkTo('mode' in subject ? 'service' : 'node', subject.id);
  return (
    <li class={`notice ${status.level}`}>
      <div>
        <a class="name" href={href}>
          {subject?.name ?? 'Cluster'}
        </a>
        <Badge status={status} />
      </div>
      <div>
        <p>{subject && reason.startsWith(subject.name) ? reason : asSentence(reason)}</p>
        {remedy.map((line) => (
          <code key={line}>{line}</code>
        ))}
      </div>
    </li>
  );
}
