/** Problems, as every screen shows them. */

import { useState } from 'preact/hooks';
import { asSentence } from '../../../lib/text.ts';
import { problemStatus } from '../../../live/health.ts';
import type { Problem } from '../../../model/problem.ts';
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
        <p>{asSentence(problem.text)}</p>
        {problem.remedy.map((step) => (
          <Command key={step.run} {...step} />
        ))}
      </div>
    </li>
  );
}

/** Returns the address of the screen that tells more. */
function linkToSubject({ subject, check }: Problem): string {
  if (subject.kind !== 'cluster') return linkTo(subject.kind, subject.id);
  return ['backups', 'routes', 'volumes'].includes(check) ? `#/${check}` : '#/nodes';
}
