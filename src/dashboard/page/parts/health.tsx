/** The head of the overview: the cluster in a sentence, and what is wrong with it. */

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { asSentence, plural } from '../../../lib/text.ts';
import { allProblems, health, problemStatus, quorumText } from '../../../live/health.ts';
import type { ClusterState } from '../../../live/state.ts';
import { isFault, type Problem, stepText, withMeasured } from '../../../model/problem.ts';
import { linkTo } from '../format.ts';
import { useAbout, useCall, useTick } from '../hooks.ts';
import { Ago, Badge } from './basics.tsx';

const problemsStep = 6;

/** Read-only access may not run `doctor`. */
export function Health({ state }: { state: ClusterState }) {
  return useAbout()?.canChange ? <Examined state={state} /> : <Problems state={state} measured={[]} />;
}

function Examined({ state }: { state: ClusterState }) {
  const [not, setNot] = useState('');
  const { data, error } = useCall('doctor', { not }, useTick(60_000));
  return (
    <Problems state={state} measured={data?.problems ?? []}>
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
    </Problems>
  );
}

function Problems({
  state,
  measured,
  children,
}: {
  state: ClusterState;
  measured: readonly Problem[];
  children?: ComponentChildren;
}) {
  const [shown, setShown] = useState(problemsStep);
  const problems = withMeasured(allProblems(state), measured);
  const faults = problems.filter(isFault);
  const running = [...state.services.values()].reduce((sum, service) => sum + service.running, 0);
  const [isLive, level] = [state.error === '', faults[0] && problemStatus(faults[0]).level];
  const text = `${plural(faults.length, 'problem')} ${faults.length === 1 ? 'needs' : 'need'} attention.`;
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
      {problems.length > 0 && (
        <section class="troubles" aria-label="Problems">
          <ol>{problems.slice(0, shown).map(item)}</ol>
          {problems.length > shown && (
            <button type="button" onClick={() => setShown(problems.length)}>
              Show {problems.length - shown} more
            </button>
          )}
        </section>
      )}
    </>
  );
}

function item(problem: Problem) {
  const { subject, text, remedy } = problem;
  const status = problemStatus(problem);
  const href = subject.kind === 'cluster' ? '#/nodes' : linkTo(subject.kind, subject.id);
  return (
    <li class={`notice ${status.level}`}>
      <div>
        <a class="name" href={href}>
          {subject.name}
        </a>
        <Badge status={status} />
      </div>
      <div>
        <p>{asSentence(text)}</p>
        {remedy.map(stepText).map((line) => (
          <code key={line}>{line}</code>
        ))}
      </div>
    </li>
  );
}
