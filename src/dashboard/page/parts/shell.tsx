import { useEffect, useRef, useState } from 'preact/hooks';
import type { TaskRow } from '../../../presentation/state.ts';
import { Empty } from './basics.tsx';

/**
 * Shows a shell in a task. It runs nothing until the user asks, so that no link can start a
 * command.
 */
export function Shell({ task }: { task: TaskRow }) {
  const [command, setCommand] = useState('sh');
  const [session, setSession] = useState<{ command: string }>();
  const [ending, setEnding] = useState('');
  const box = useRef<HTMLDivElement>(null);
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => {
    const element = box.current;
    if (element === null || session === undefined) return undefined;
    const options = { ...session, task: task.id, onEnd: setEnding, onLeave: () => input.current?.focus() };
    const opened = import('./terminal.ts').then(({ openTerminal }) => openTerminal(element, options));
    return () => void opened.then((close) => close());
  }, [session]);
  const isOpen = session !== undefined && ending === '';
  const onSubmit = (event: Event) => {
    event.preventDefault();
    setEnding('');
    setSession(isOpen ? undefined : { command });
  };
  if (session === undefined && task.state !== 'running' && task.state !== 'starting')
    return <Empty>A shell needs a running task.</Empty>;
  return (
    <>
      <form class="toolbar" onSubmit={onSubmit}>
        <input
          ref={input}
          type="text"
          aria-label="Command"
          required
          spellcheck={false}
          readOnly={isOpen}
          value={command}
          onInput={(event) => setCommand(event.currentTarget.value)}
        />
        <button type="submit" class={isOpen ? '' : 'primary'}>
          {isOpen ? 'Disconnect' : 'Connect'}
        </button>
        <span class="muted" role="status">
          {isOpen
            ? 'Ctrl-] moves the focus out. The command runs until you exit it.'
            : ending || 'Activity records the command, but not what you type.'}
        </span>
      </form>
      {session && (
        <div class="shell">
          <div ref={box} />
        </div>
      )}
    </>
  );
}
