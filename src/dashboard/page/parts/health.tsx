/** The head of the overview: the cluster in a sentence, and what is wrong with it. */

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { plural } from '../../../lib/text.ts';
import { isFault, type Problem, withMeasured } from '../../../model/problem.ts';
import { allProblems, health, problemStatus, quorumText, type Status } from '../../../presentation/health.ts';
import type { ClusterState } from '../../../presentation/state.ts';
import { useAbout, useCall, useTick } from '../hooks.ts';
import { Ago, Badge } from './basics.tsx';
import { ProblemList } from './problems.tsx';

interface Props {
  state: ClusterState;
  /** The names of the nodes whose memory is full. No entry in the list of problems says so. */
  lackMemory: readonly string[];
}

/**
 * Shows the cluster's health. The findings of `doctor` are left out for read-only access, which may
 * not run it.
 */
export function Health(props: Props) {
  return useAbout()?.canChange ? <Examined {...props} /> : <Problems {...props} measured={[]} />;
}

function Examined(props: Props) {
  const [not, setNot] = useState('');
  const { data, error } = useCall('doctor', { not }, useTick(60_000));
  return (
    <Problems {...props} measured={data?.problems ?? []}>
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

/** Describes a cluster without problems. "All is well" must not stand above a red node. */
function describeCalm(state: ClusterState, lackMemory: readonly string[]): Status {
  const status = health(state, { withAdvice: false });
  if (status.level !== 'ok' || lackMemory.length === 0) return status;
  const nodes = lackMemory.length === 1 ? lackMemory.join() : plural(lackMemory.length, 'node');
  return { level: 'warning', text: `Nothing has failed, but the memory of ${nodes} is full.` };
}

function Problems({
  state,
  lackMemory,
  measured,
  children,
}: Props & {
  measured: readonly Problem[];
  children?: ComponentChildren;
}) {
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
            <Badge status={isLive && level ? { level, text } : describeCalm(state, lackMemory)} />
          </h1>
          <p class="muted">
            {isLive ? `${plural(running, 'task')} running. ${quorumText(state)}` : 'This is the last known state.'}
          </p>
        </div>
        <p class="muted">{isLive && children}</p>
      </header>
      <ProblemList problems={problems} />
    </>
  );
}
