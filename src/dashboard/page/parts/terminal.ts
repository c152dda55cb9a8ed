/** Connects xterm.js to a command in a task. */
import { FitAddon } from '@xterm/addon-fit';
import { Terminal } from '@xterm/xterm';
import type { Cancel } from '../../../lib/clock.ts';
import type { ShellControl, StreamMessage } from '../../protocol.ts';
import { openSocket } from '../api.ts';

interface Options {
  readonly task: string;
  readonly command: string;
  /** Gets a sentence on how the command ended. */
  readonly onEnd: (text: string) => void;
  /** The user wants the focus back: a terminal takes Tab and Escape for itself. */
  readonly onLeave: () => void;
}

export function openTerminal(element: HTMLElement, options: Options): Cancel {
  const { fontFamily, backgroundColor: background, color: foreground } = getComputedStyle(element);
  const terminal = new Terminal({
    fontFamily,
    fontSize: 13,
    theme: { background, foreground },
    screenReaderMode: true,
    documentOverride: policyDocument(),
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

/**
 * xterm.js writes `<style>` elements and `style` attributes, which the content policy forbids. With
 * this document the former get the page's nonce and the latter go through the CSS object model.
 */
function policyDocument(): Document {
  const nonce = document.querySelector<HTMLElement>('link[nonce]')?.nonce ?? '';
  const createElement = (tag: string) =>
    Object.assign(document.createElement(tag), tag === 'style' ? { nonce } : { setAttribute });
  return new Proxy(document, {
    get(target, key) {
      const value: unknown = key === 'createElement' ? createElement : Reflect.get(target, key);
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
}

function setAttribute(this: HTMLElement, name: string, value: string): void {
  if (name === 'style') this.style.cssText = value;
  else Element.prototype.setAttribute.call(this, name, value);
}
