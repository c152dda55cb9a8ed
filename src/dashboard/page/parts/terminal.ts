/** Connects xterm.js to a command in a task. */
import { FitAddon } from '@xterm/addon-fit';
import { Terminal } from '@xterm/xterm';
import type { Cancel } from '../../../lib/clock.ts';
import type { ShellControl, StreamMessage } from '../../protocol.ts';
import { openSocket } from '../api.ts';
import './terminal-styles.ts';

interface Options {
  readonly task: string;
  readonly command: string;
  /** Receives a sentence on how the command ended. */
  readonly onEnd: (text: string) => void;
  /**
   * Called when the user wants the focus back. That needs a key of its own, because a terminal
   * takes Tab and Escape for itself.
   */
  readonly onLeave: () => void;
}

export function openTerminal(element: HTMLElement, options: Options): Cancel {
  const { fontFamily, backgroundColor: background, color: foreground } = getComputedStyle(element);
  const terminal = new Terminal({
    fontFamily,
    fontSize: 13,
    theme: { background, foreground },
    screenReaderMode: true,
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(element);
  terminal.attachCustomKeyEventHandler(({ ctrlKey, key }) => {
    if (!ctrlKey || key !== ']') return true;
    options.onLeave();
    return false;
  });
  fit.fit();
  const socket = connect(terminal, options);
  const observer = new ResizeObserver(() => element.clientWidth > 0 && fit.fit());
  observer.observe(element);
  return () => {
    observer.disconnect();
    socket.onclose = null;
    socket.close();
    terminal.dispose();
  };
}

function connect(terminal: Terminal, { task, command, onEnd }: Options): WebSocket {
  const socket = openSocket('shell', { task, command, width: `${terminal.cols}`, height: `${terminal.rows}` });
  const send = (data: string | Uint8Array<ArrayBuffer>) => socket.readyState === WebSocket.OPEN && socket.send(data);
  const control = (message: ShellControl) => send(JSON.stringify(message));
  let ending = 'The connection was lost.';
  socket.binaryType = 'arraybuffer';
  socket.onopen = () => terminal.focus();
  socket.onclose = () => onEnd(ending);
  socket.onmessage = ({ data }: MessageEvent<string | ArrayBuffer>) => {
    if (typeof data !== 'string')
      return terminal.write(new Uint8Array(data), () => control({ drawnBytes: data.byteLength }));
    const message = JSON.parse(data) as StreamMessage<number | null>;
    if ('error' in message) ending = message.error;
    else if (message.item !== null) ending = `Exited with code ${message.item}.`;
  };
  terminal.onData((text) => send(new TextEncoder().encode(text)));
  terminal.onResize(({ cols, rows }) => control({ width: cols, height: rows }));
  return socket;
}
