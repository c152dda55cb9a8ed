/**
 * Lets the TLS connections to a daemon go through `HTTPS_PROXY` where no direct connection
 * succeeds.
 */
import type { Agent, ClientRequestArgs } from 'node:http';
import { connect, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { callbackify } from 'node:util';
import { sleep } from '../lib/clock.ts';
import { awaitEvent, makeProxyHeaders, startTls, tunnel } from '../lib/connect.ts';
import { messageOf } from '../lib/errors.ts';
import { realClock } from '../lib/real.ts';
import { printable } from '../lib/text.ts';
import { hostOf, portOf, proxyFor } from '../model/networks/proxy.ts';
import { type Address, formatAddress } from './address.ts';
import { blameCertificate } from './certificate.ts';
import { ConnectionError } from './errors.ts';

/**
 * The head start of the direct attempt. Many users have the variable for the Internet, but reach
 * their cluster directly.
 */
const headStartMs = 1_000;
const limitMs = 30_000;

/** Begins TLS with the daemon: on the given stream, or else on a connection of its own. */
type BeginTls = (stream?: Duplex) => Socket;

/** Makes the agents try the proxy too, if the variables name one for the address. */
export function offerProxy(address: Address, agents: readonly Agent[], closed: AbortSignal): void {
  const way = findWay(address);
  if (way === undefined) return;
  const dialer = new Dialer(address, way, closed);
  for (const agent of agents) {
    const create = agent.createConnection.bind(agent);
    agent.createConnection = (options, done) => {
      const beginTls: BeginTls = (socket) => create({ ...options, socket } as ClientRequestArgs) as Socket;
      if (done !== undefined) callbackify(() => dialer.dial(beginTls))(done);
      return undefined;
    };
  }
}

interface Way {
  readonly proxy: URL;
  readonly daemon: URL;
}

function findWay(address: Address): Way | undefined {
  try {
    const daemon = new URL(formatAddress(address).replace(/^tcp:/, 'https:'));
    const proxy = proxyFor(daemon, process.env);
    return proxy && { proxy, daemon };
  } catch {
    return undefined; // the variable may be meant for other programs, as with `socks5://`
  }
}

/**
 * Opens the connections to one daemon. Each connection is a race between a direct attempt and an
 * attempt through the proxy.
 */
class Dialer {
  readonly #address: Address;
  readonly #way: Way;
  readonly #closed: AbortSignal;
  /**
   * After the proxy has won, the next connection need not wait for the direct attempt's head start.
   */
  #hasProxyWon = false;

  constructor(address: Address, way: Way, closed: AbortSignal) {
    this.#address = address;
    this.#way = way;
    this.#closed = closed;
  }

  async dial(beginTls: BeginTls): Promise<Socket> {
    const over = new AbortController();
    // A program may use its client again after `close`.
    const signal = this.#closed.aborted ? over.signal : AbortSignal.any([over.signal, this.#closed]);
    const cancel = realClock.timer(limitMs, () => over.abort(new Error(`no answer within ${limitMs / 1000} s`)));
    const direct = awaitEvent(beginTls(), 'secureConnect', signal);
    const turn = new Promise((resolve) => {
      direct.catch(resolve);
      sleep(realClock, this.#hasProxyWon ? 0 : headStartMs, signal).then(resolve, resolve);
    });
    const proxied = turn.then(() => connectThrough(this.#way, beginTls, signal));
    try {
      const winner = await Promise.any([direct, proxied]);
      for (const attempt of [direct, proxied])
        attempt.then(
          (socket) => (socket === winner ? (this.#hasProxyWon = attempt === proxied) : socket.destroy()),
          () => {},
        );
      return winner;
    } catch (error) {
      throw this.#explain((error as AggregateError).errors);
    } finally {
      cancel();
      over.abort();
    }
  }

  #explain(errors: readonly unknown[]): ConnectionError {
    const [direct, proxied] = errors.map(describeFailure);
    const attempts = printable(`directly: ${direct}; through the proxy ${this.#way.proxy.host}: ${proxied}`);
    const blames = errors.map((error) => blameCertificate(this.#address, error, realClock.now()));
    const blame = blames.find((one) => one?.sent === false);
    if (blame !== undefined) return Object.assign(blame, { message: `${blame.message} (Tried ${attempts})` });
    return new ConnectionError(
      `Cannot connect to the tscluster daemon at ${formatAddress(this.#address)} (${attempts}). Check that the host and its daemon run, and that this port is open to this machine or to the proxy of HTTPS_PROXY.`,
      { sent: false, cause: new AggregateError(errors, attempts) },
    );
  }
}

async function connectThrough({ proxy, daemon }: Way, beginTls: BeginTls, signal: AbortSignal): Promise<Socket> {
  signal.throwIfAborted();
  const host = hostOf(proxy);
  const plain = await awaitEvent(connect({ host, port: portOf(proxy), noDelay: true }), 'connect', signal);
  const socket = proxy.protocol === 'https:' ? await startTls(plain, host, {}, signal) : plain;
  await tunnel(socket, `${daemon.hostname}:${portOf(daemon)}`, makeProxyHeaders(proxy), signal);
  const secure = beginTls(withoutHalfClose(socket));
  // An unused connection must not keep the process alive, and only the real socket can see to that.
  Object.assign(secure, { ref: () => socket.ref() && secure, unref: () => socket.unref() && secure });
  return awaitEvent(secure, 'secureConnect', signal);
}

/**
 * Wraps a socket so that ending it sends no FIN. `exec` ends its input while it waits for output,
 * and a proxy may close the whole tunnel at a FIN. TLS tells the daemon of that end by itself.
 */
function withoutHalfClose(socket: Socket): Duplex {
  const stream = new Duplex({
    read: () => void socket.resume(),
    write: (chunk: Buffer, _encoding, done) => void socket.write(chunk, done),
    destroy(error, done) {
      socket.destroy();
      done(error);
    },
  });
  socket.on('data', (chunk) => stream.push(chunk) || socket.pause());
  socket.on('end', () => stream.push(null)).on('error', (error) => stream.destroy(error));
  return stream;
}

function describeFailure(error: unknown): string {
  // A name with several addresses fails with an error that has no message of its own.
  if (error instanceof AggregateError) return error.errors.map(describeFailure).join(', ');
  return messageOf(error instanceof Error && error.name === 'AbortError' ? (error.cause ?? error) : error);
}
