/** A button that changes the cluster. It shows the plan first, and applies only that plan. */
import { useEffect, useState } from 'preact/hooks';
import { messageOf } from '../../../lib/errors.ts';
import { capitalized } from '../../../live/health.ts';
import type { ActionKind, Calls } from '../../protocol.ts';
import { call } from '../api.ts';
import { clock } from '../clock.ts';
import type { Answer } from '../hooks.ts';
import { Dialog, Problem } from './basics.tsx';

interface Props {
  kind: ActionKind;
  target: { id: string; name: string };
  field?: { label: string; value: string };
}

const verbs: Readonly<Record<ActionKind, string>> = {
  scale: 'Scale',
  restart: 'Restart',
  image: 'Update',
  rollback: 'Roll back',
  drain: 'Drain',
  activate: 'Activate',
};

/** A plan for an image asks a registry, so it waits until the user has stopped typing. */
const typingMs = 400;

export function Action(props: Props) {
  // An open dialog keeps its meaning when the cluster changes behind it.
  const [opened, setOpened] = useState<Props>();
  return (
    <>
      <button type="button" aria-haspopup="dialog" onClick={() => setOpened(props)}>
        {props.kind === 'image' ? 'Update image' : verbs[props.kind]}
      </button>
      {opened && <Confirmation {...opened} onClose={() => setOpened(undefined)} />}
    </>
  );
}

function Confirmation({ kind, target, field, onClose }: Props & { onClose(): void }) {
  const [value, setValue] = useState(field?.value ?? '');
  const [attempt, setAttempt] = useState({ number: 0, isRunning: false, error: '' });
  const { data: plan, error } = usePlan({ kind, id: target.id, value: value.trim() }, attempt.number);
  const title = `${verbs[kind]} ${target.name}`;
  const onSubmit = (event: Event) => {
    event.preventDefault();
    if (plan === undefined) return;
    setAttempt({ ...attempt, isRunning: true });
    call('apply', { id: plan.id }).then(onClose, (cause: unknown) =>
      setAttempt({ number: attempt.number + 1, isRunning: false, error: messageOf(cause) }),
    );
  };
  return (
    <Dialog label={title} onClose={onClose}>
      <form class="confirmation" onSubmit={onSubmit}>
        <h2>{title}</h2>
        {field && (
          <label>
            {field.label}
            <input
              type="text"
              inputMode={kind === 'scale' ? 'numeric' : 'text'}
              spellcheck={false}
              value={value}
              onInput={(event) => setValue(event.currentTarget.value)}
            />
          </label>
        )}
        <Problem text={attempt.error} />
        <div class="plan" aria-live="polite">
          <h3>What will happen</h3>
          {plan === undefined && error === undefined && <p class="muted">Asking the scheduler…</p>}
          <ul>
            {plan?.effects.map((text) => (
              <li key={text}>{text}</li>
            ))}
          </ul>
          {plan?.warnings.map((text) => (
            <p key={text} class="notice warning">
              {text}
            </p>
          ))}
          {error && <p class="notice critical">{capitalized(error)}</p>}
        </div>
        <div class="actions">
          <button type="button" onClick={onClose}>
            Cancel
          </button>
          <button type="submit" class="primary" disabled={plan === undefined || attempt.isRunning}>
            {verbs[kind]}
          </button>
        </div>
      </form>
    </Dialog>
  );
}

/** Never returns the plan for an earlier input. */
function usePlan(params: Calls['plan']['params'], attempt: number): Answer<Calls['plan']['result']> {
  const key = JSON.stringify([params, attempt]);
  const [answer, setAnswer] = useState<Answer<Calls['plan']['result']> & { key?: string }>({});
  useEffect(() => {
    let isCurrent = true;
    const cancel = clock.timer(answer.key === undefined ? 0 : typingMs, async () => {
      const result = await call('plan', params).then(
        (data) => ({ data }),
        (error: unknown) => ({ error: messageOf(error) }),
      );
      if (isCurrent) setAnswer({ ...result, key });
    });
    return () => {
      isCurrent = false;
      cancel();
    };
  }, [key]);
  return answer.key === key ? answer : {};
}
