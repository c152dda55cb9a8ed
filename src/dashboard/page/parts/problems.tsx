/** Problems, as every screen shows them. */

import { useState } from 'preact/hooks';
import { asSentence } from '../../../lib/text.ts';
import { problemStatus } from '../../../live/health.ts';
import { outlineProblem } from '../../../model/outline.ts';
import { type Problem, stepText, type Way } from '../../../model/problem.ts';
import { linkTo } from '../format.ts';
import { Badge } from './basics.tsx';
import { Command } from './commands.tsx';

const firstShown = 6;

export function ProblemList({ problems }: { problems: readonly Problem[] }) {
  const [shown, setShown] = useState(firstShown);
  if (problems.length === 0) return null;
  return (
    <section class="troubles" aria-label="Problems">
      <ol>{problems.slice(0, shown).map(drawProblem)}</ol>
      {problems.length > shown && (
        <button type="button" onClick={() => setShown(problems.length)}>
          Show {problems.length - shown} more
        </button>
      )}
    </section>
  );
}

function drawProblem(problem: Problem) {
  const { summary, ways } = outlineProblem(problem);
  const status = problemStatus(problem);
  return (
    <li class={`notice ${status.level}`}>
      <div>
        <a class="name" href={linkToSubject(problem)}>
          {problem.subject.name}
        </a>
        <Badge status={status} />
      </div>
      <div>
        <strong>{asSentence(summary)}</strong>
        {ways.map(drawWay)}
      </div>
    </li>
  );
}

export function drawWay({ text, steps }: Way) {
  return (
    <>
      {text !== '' && (
        <p class="muted">
          {asSentence(text)}
          {steps.length > 0 && ':'}
        </p>
      )}
      {steps.map((step) => (
        <Command key={stepText(step)} {...step} />
      ))}
    </>
  );
}

/** Returns the address of the screen that tells more. */
function linkToSubject({ subject, check }: Problem): string {
  if (subject.kind !== 'cluster') return linkTo(subject.kind, subject.id);
  return ['backups', 'routes', 'volumes'].includes(check) ? `#/${check}` : '#/nodes';
}
