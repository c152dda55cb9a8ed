/**
 * The page's side of protocol.ts. The token is in localStorage, which belongs to this port alone.
 * A browser would send a cookie to every port of 127.0.0.1, forwarded containers included.
 */
import type { Cancel } from '../../lib/clock.ts';
import type { Calls, Selection, StreamMessage, Streams } from '../protocol.ts';
import { clock } from './clock.ts';

const retryMs = 2_000;
const noAnswer = '"tscluster dashboard" does not answer. Check that it still runs in your terminal.';

function token(): string {
  return localStorage.getItem('token') ?? '';
}

function post(path: string, credential = token()): Promise<Response> {
  return fetch(`/api/${path}`, { method: 'POST', headers: { authorization: `Bearer ${credential}` } }).catch(() => {
    throw new Error(noAnswer);
  });
}

export function linkSecret(): string | undefined {
  return /^#login=(\w+)$/.exec(location.hash)?.[1];
}

/** Uses the link in the address bar, if there is one. Returns whether the page is signed in. */
export async function signIn(): Promise<boolean> {
  const secret = linkSecret();
  if (secret !== undefined) {
    history.replaceState(null, '', '#/');
    const response = await post('login', secret);
    if (response.ok) localStorage.setItem('token', (await response.json()) as string);
  }
  return (await post('session')).ok;
}

/** A failure that may pass by itself, such as the lack of a leader. */
export class Unavailable extends Error {}

/** Calls the dashboard's server. Throws an Error whose message is fit to be shown. */
export async function call<Name extends keyof Calls>(
  name: Name,
  params: Calls[Name]['params'],
): Promise<Calls[Name]['result']> {
  const response = await post(`${name}?${new URLSearchParams(params)}`);
  const body: unknown = await response.json();
  if (response.ok) return body as Calls[Name]['result'];
  const { message } = body as { readonly message: string };
  throw response.status > 501 ? new Unavailable(message) : new Error(message);
}

export function openSocket(name: string, params: Readonly<Record<string, string>>): WebSocket {
  return new WebSocket(`ws://${location.host}/api/${name}?${new URLSearchParams(params)}`, token());
}

interface Follower<T> {
  /**
   * Receives an item. `isFirst` means that the stream has begun again, and repeats what it sent
   * before.
   */
  onItem(item: T, isFirst: boolean): void;
  onError(message: string): void;
}

/** Follows a stream, and opens it again after a failure. */
export function follow<Name extends keyof Streams>(
  name: Name,
  selection: Selection,
  follower: Follower<Streams[Name]>,
): Cancel {
  const socket = openSocket(name, selection);
  let [isFirst, error] = [true, ''];
  let cancel = () => {
    socket.onmessage = socket.onclose = null;
    // Browsers log an error for a socket that is closed while it connects.
    if (socket.readyState === WebSocket.CONNECTING) socket.onopen = () => socket.close();
    else socket.close();
  };
  socket.onmessage = ({ data }: MessageEvent<string>) => {
    const message = JSON.parse(data) as StreamMessage<Streams[Name]>;
    if ('error' in message) error = message.error;
    else follower.onItem(message.item, isFirst);
    isFirst = false;
  };
  socket.onclose = ({ wasClean }) => {
    if (wasClean && error === '') return;
    follower.onError(error || noAnswer);
    cancel = clock.timer(retryMs, () => {
      cancel = follow(name, selection, follower);
    });
  };
  return () => cancel();
}
