/** A button that changes the cluster. It shows the plan first, and applies only that plan. */

import { useEffect, useState } from 'preact/hooks';
import { messageOf } from '../../../lib/errors.ts';
import { capitalize } from '../../../lib/text.ts';
import { hiddenValue } from '../../../model/values/hidden.ts';
import type { ActionKind, Calls, Values } from '../../protocol.ts';
import { call } from '../api.ts';
import { clock } from '../clock.ts';
import { type Answer, useAbout } from '../hooks.ts';
import { Dialog, Problem } from './basics.tsx';
import { ValuesButton } from './values.tsx';

interface Props {
  kind: ActionKind;
  target: { id: string; name: string };
  /** The dialog's input field. Without a label, no field is shown and the value is fixed. */
  field?: { label?: string; value: string; choices?: readonly string[] };
  onDone?(): void;
}

const verbs: Readonly<Record<ActionKind, string>> = {
  scale: 'Scale',
  restart: 'Restart',
  image: 'Update',
  rollback: 'Roll back',
  revision: 'Return',
  run: 'Run',
  stop: 'Stop',
  start: 'Start',
  'stop-stack': 'Stop',
  'start-stack': 'Start',
  rebalance: 'Rebalance',
  move: 'Move',
  drain: 'Drain',
  activate: 'Activate',
};

const buttons: Partial<typeof verbs> = { image: 'Update image', run: 'Run now', revision: 'Return to this' };

/** A plan for an image asks a registry, so the page waits until the user has stopped typing. */
const typingMs = 400;

export function Action(props: Props) {
  // An open dialog keeps the props with which it was opened, so that its meaning stays when the
  // cluster changes behind it.
  const [opened, setOpened] = useState<Props>();
  if (!useAbout()?.canChange) return null;
  return (
    <>
      <button type="button" aria-haspopup="dialog" onClick={() => setOpened(props)}>
        {buttons[props.kind] ?? verbs[props.kind]}
      </button>
      {opened && <Confirmation {...opened} onClose={() => setOpened(undefined)} />}
    </>
  );
}

function Confirmation({ kind, target, field, onDone, onClose }: Props & { onClose(): void }) {
  const [value, setValue] = useState(field?.value ?? '');
  const [attempt, setAttempt] = useState({ number: 0, isRunning: false, error: '' });
  const [values, setValues] = useState<Values>('hidden');
  const { data: plan, error } = usePlan({ kind, id: target.id, value: value.trim(), values }, attempt.number);
  const hasValues = values === 'shown' || plan?.effects.some((text) => text.includes(hiddenValue));
  const title = `${verbs[kind]} ${target.name}`;
  const onSubmit = (event: Event) => {
    event.preventDefault();
    if (plan === undefined) return;
    setAttempt({ ...attempt, isRunning: true });
    call('apply', { id: plan.id })
      .then(onDone)
      .then(onClose, (cause: unknown) =>
        setAttempt({ number: attempt.number + 1, isRunning: false, error: messageOf(cause) }),
      );
  };
  return (
    <Dialog label={title} onClose={onClose}>
      <form class="confirmation" onSubmit={onSubmit}>
        <h2>{title}</h2>
        {field?.label && <Field {...field} value={value} onChange={setValue} />}
        <Problem text={attempt.error} />
        <div class="plan" aria-live="polite">
          <h3>What will happen</h3>
          {plan === undefined && error === undefined && <p class="muted">Asking the scheduler…</p>}
          <ul>
            {plan?.effects.map((text) => (
              <li key={text}>{text}</li>
            ))}
          </ul>
          {hasValues && <ValuesButton values={values} onChange={setValues} />}
          {plan?.warnings.map((text) => (
            <p key={text} class="notice warning">
              {text}
            </p>
          ))}
          {error && <p class="notice critical">{capitalize(error)}</p>}
        </div>
        <div class="actions">
          <button type="button" onClick={onClose}>
            Cancel
          </button>
          <button type="submit" class="primary" disabled={plan === undefined || plan.isEmpty || attempt.isRunning}>
            {verbs[kind]}
          </button>
        </div>
      </form>
    </Dialog>
  );
}

function Field({ label, value, choices, onChange }: NonNullable<Props['field']> & { onChange(value: string): void }) {
  const onInput = (event: { currentTarget: { value: string } }) => onChange(event.currentTarget.value);
  const control = { id: 'field', value, onInput };
  return (
    <label for="field">
      {label}
      {choices ? (
        <select {...control}>
          {choices.map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      ) : (
        <input type="text" inputMode={label === 'Replicas' ? 'numeric' : 'text'} spellcheck={false} {...control} />
      )}
    </label>
  );
}

/** Asks for the plan of the current input, and never returns the plan for an earlier input. */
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
