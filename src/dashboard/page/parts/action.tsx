/** A button that changes the cluster. It shows the plan first, and applies only that plan. */

import { useEffect, useRef, useState } from 'preact/hooks';
import { messageOf } from '../../../lib/errors.ts';
import { asSentence } from '../../../lib/text.ts';
import { hiddenValue } from '../../../model/values/hidden.ts';
import type { ActionKind, Calls, Plan, Values } from '../../protocol.ts';
import { call, Unavailable } from '../api.ts';
import { clock } from '../clock.ts';
import { type Answer, typingMs, useAbout } from '../hooks.ts';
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

const retryMs = 2_000;

export function Action(props: Props) {
  // An open dialog keeps the props with which it was opened, so that its meaning stays when the
  // cluster changes behind it.
  const [opened, setOpened] = useState<Props>();
  useEffect(() => () => queueMicrotask(keepFocus), []);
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

/** Gives the focus to the screen if it has gone with a button, as it does after a volume's move. */
function keepFocus(): void {
  if (document.activeElement === document.body) document.querySelector('main')?.focus({ preventScroll: true });
}

function Confirmation({ kind, target, field, onDone, onClose }: Props & { onClose(): void }) {
  const [value, setValue] = useState(field?.value ?? '');
  const [attempt, setAttempt] = useState({ number: 0, isRunning: false, error: '' });
  const [values, setValues] = useState<Values>('hidden');
  const isUnchosen = field?.choices !== undefined && value === '';
  const params = isUnchosen ? undefined : { kind, id: target.id, value: value.trim(), values };
  const { data: plan, error } = usePlan(params, attempt.number);
  const cancel = useRef<HTMLButtonElement>(null);
  const hasValues = values === 'shown' || plan?.effects.some((text) => text.includes(hiddenValue));
  const title = `${verbs[kind]} ${target.name}`;
  const apply = (): void => {
    if (plan === undefined) return;
    setAttempt({ ...attempt, isRunning: true });
    call('apply', { id: plan.id })
      .then(onDone)
      .then(onClose, (cause: unknown) => {
        // The pressed button has lost the focus when it was disabled. A text field still has it.
        if (!(document.activeElement instanceof HTMLInputElement)) cancel.current?.focus();
        setAttempt({ number: attempt.number + 1, isRunning: false, error: messageOf(cause) });
      });
  };
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    apply();
  };
  const onKeyDown = useEarlyEnter(value, { plan, error }, apply);
  return (
    <Dialog label={title} onClose={onClose}>
      <form class="confirmation" onSubmit={onSubmit} onKeyDown={kind === 'scale' ? onKeyDown : undefined}>
        <h2>{title}</h2>
        {field?.label && <Field {...field} value={value} onChange={setValue} />}
        <Problem text={attempt.error === error ? '' : attempt.error} />
        <div class="plan" aria-live="polite">
          <h3>What will happen</h3>
          {plan === undefined && error === undefined && (
            <p class="muted">{isUnchosen ? 'That depends on your choice.' : 'Asking the scheduler…'}</p>
          )}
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
          {error && <p class="notice critical">{asSentence(error, target.name)}</p>}
        </div>
        <div class="actions">
          <button ref={cancel} type="button" onClick={onClose}>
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

/**
 * Keeps an Enter that comes before the plan of the typed value, and applies that plan when it
 * arrives. A plan with a warning has to be read first. Returns the handler of the form's keys.
 */
function useEarlyEnter(
  value: string,
  { plan, error }: { plan: Plan | undefined; error: string | undefined },
  apply: () => void,
): (event: KeyboardEvent) => void {
  const [entered, setEntered] = useState<string>();
  const isAsking = plan === undefined && error === undefined;
  useEffect(() => {
    if (entered === undefined || (entered === value && isAsking)) return;
    setEntered(undefined);
    if (entered === value && plan?.warnings.length === 0) apply();
  }, [entered, value, isAsking]);
  return ({ key, target }) => {
    if (key === 'Enter' && target instanceof HTMLInputElement && isAsking) setEntered(value);
  };
}

function Field({ label, value, choices, onChange }: NonNullable<Props['field']> & { onChange(value: string): void }) {
  const onInput = (event: { currentTarget: { value: string } }) => onChange(event.currentTarget.value);
  const control = { id: 'field', value, onInput };
  return (
    <label for="field">
      {label}
      {choices ? (
        <select {...control}>
          <option value="">Choose…</option>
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

/**
 * Asks for the plan of the current input, and never returns the plan for an earlier input. It asks
 * again while the cluster is unavailable.
 */
function usePlan(params: Calls['plan']['params'] | undefined, attempt: number): Answer<Calls['plan']['result']> {
  const key = JSON.stringify([params, attempt]);
  const [answer, setAnswer] = useState<Answer<Calls['plan']['result']> & { key?: string }>({});
  useEffect(() => {
    if (params === undefined) return undefined;
    let isCurrent = true;
    const ask = async (): Promise<void> => {
      try {
        const data = await call('plan', params);
        if (isCurrent) setAnswer({ data, key });
      } catch (error) {
        if (!isCurrent) return;
        setAnswer({ error: messageOf(error), key });
        if (error instanceof Unavailable) cancel = clock.timer(retryMs, ask);
      }
    };
    // A plan for an image asks a registry, so it waits until the user has stopped typing.
    let cancel = clock.timer(answer.key === undefined ? 0 : typingMs, ask);
    return () => {
      isCurrent = false;
      cancel();
    };
  }, [key]);
  return answer.key === key ? answer : {};
}
