/**
 * `ssh://`: one ssh process joins a private local socket to the daemon's. So a command logs in
 * once, however many connections it opens, and the daemon may have any version.
 */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { shellArgument } from '../../lib/text.ts';
import { socketGroup } from '../../model/api-socket.ts';
import { formatAddress, type SshAddress } from '../address.ts';
import { ConnectionError } from '../errors.ts';
import { type Login, logIn, readyLine } from './login.ts';
import { allowQuestions, holdOutput, holdQuestions } from './prompts.ts';
import { relayProgram, serveRelay } from './relay.ts';

/** The exit code on a host where the user may use the socket, but no Node.js is found. */
const noRelay = 69;

interface Tunnel {
  readonly socketPath: Promise<string>;
  readonly users: Set<AbortSignal>;
  end(): void;
}

/** Clients that were made from one address share its tunnel. */
const tunnels = new WeakMap<SshAddress, Tunnel>();

/**
 * Returns the local socket that leads to the daemon. The socket stays until every user's `closed`
 * has fired. After a lost connection, the next call logs in again. Errors: ConnectionError.
 */
export function forwardedSocket(address: SshAddress, closed: AbortSignal): Promise<string> {
  closed.throwIfAborted();
  const tunnel = tunnels.getOrInsertComputed(address, () => open(address));
  tunnel.users.add(closed);
  closed.onabort = () => {
    tunnel.users.delete(closed);
    if (tunnel.users.size === 0) tunnel.end();
  };
  return tunnel.socketPath;
}

function open(address: SshAddress): Tunnel {
  let login: Login | undefined;
  let isEnded = false;
  let loggingIn: AbortController | undefined;
  const mayAsk = address.awaitTurn === undefined;
  const end = () => {
    isEnded = true;
    if (tunnels.get(address) === tunnel) tunnels.delete(address);
    loggingIn?.abort();
    login?.close();
  };
  const connect = async (way: 'relay' | 'forwarding'): Promise<string> => {
    if (isEnded) throw new ConnectionError('The client was closed', { sent: false });
    const folder = mkdtempSync(join(tmpdir(), 'tscluster-ssh-'));
    const path = join(folder, 'api.sock');
    const env = mayAsk ? undefined : holdQuestions(folder);
    const held = mayAsk ? undefined : holdOutput(address);
    const target = held === undefined ? address : { ...address, onLoginOutput: held.add };
    // Both scripts end with our end of the pipe, also if this process is killed.
    login =
      way === 'relay'
        ? logIn(target, relayScript(address), { folder, env })
        : logIn(target, `echo ${readyLine}; exec cat`, { folder, env, forward: `${path}:${address.path}` });
    loggingIn = new AbortController();
    const over = loggingIn.signal;
    if (env !== undefined) allowQuestions(folder, address, over).catch(() => over.aborted || end());
    const output = await login.output;
    loggingIn.abort();
    held?.end(output !== undefined);
    if (output === undefined) {
      const { code, reason } = await login.ended;
      if (way === 'relay' && code === noRelay) return connect('forwarding');
      const message = `Cannot connect to the tscluster daemon at ${formatAddress(address)}: ${reason}`;
      throw new ConnectionError(message, { sent: false, cause: new Error(reason) });
    }
    const stop = way === 'relay' ? await serveRelay(path, output, login.input) : undefined;
    void login.ended.then(end).then(stop);
    // Like an idle connection, an idle tunnel keeps no program alive.
    login.unref();
    return path;
  };
  const tunnel: Tunnel = { socketPath: connect('relay'), users: new Set(), end };
  tunnel.socketPath.catch(end);
  return tunnel;
}

/**
 * Returns the script that runs the relay on the Node.js of a package or of the host, with sudo only
 * if that is needed.
 */
function relayScript({ path }: SshAddress): string {
  return `socket=${shellArgument(path)} sudo=
fail() { echo "$1"; exit 1; }
missing="$socket is missing there. Start the daemon, or set the host up with: tscluster install"
if [ ! -w "$socket" ]; then
  folder=\${socket%/*}
  if [ ! -e "$socket" ] && { [ -x "$folder" ] || [ ! -e "$folder" ]; }; then fail "$missing"; fi
  sudo='sudo -n'
  $sudo true </dev/null 2>/dev/null ||
    fail "$(id -un) may use neither $socket nor sudo without a password. As root there, run: usermod -aG ${socketGroup} $(id -un)"
fi
for node in /usr/local/lib/tscluster/node /usr/lib/tscluster/node "$(command -v node)"; do
  case $("$node" --version 2>/dev/null) in
    v[2-9][0-9].*) exec $sudo "$node" -e ${shellArgument(relayProgram)} "$socket" ;;
  esac
done
[ -z "$sudo" ] || fail "Access by sudo needs the package there, or Node.js 20 or newer on the PATH."
exit ${noRelay}`;
}
