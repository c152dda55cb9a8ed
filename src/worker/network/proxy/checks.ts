/** Lets all servers of one task and port share a health check. Pure. */
import { checkNames, checkOptions } from './layout.ts';
import { addressOf, endpointOf } from './server-names.ts';

interface PresentChecks {
  readonly servers: ReadonlyMap<string, { readonly check?: string }>;
  readonly checks: ReadonlySet<string> | undefined;
}

interface SharedChecks {
  /** The servers with their options, in which `track` has replaced the check. */
  readonly servers: ReadonlyMap<string, string>;
  /** The checks that must run, each with its address and port. */
  readonly checks: ReadonlyMap<string, string>;
}

/**
 * Gives each new server the check of its task and port. HAProxy cannot change what a server tracks,
 * so a check is free only once its last server is deleted. If none is free, or the process has no
 * pool, a server keeps a check of its own.
 */
export function shareChecks(wanted: ReadonlyMap<string, string>, present: PresentChecks): SharedChecks {
  const byEndpoint = new Map<string, string>();
  for (const [name, { check }] of present.servers) if (check !== undefined) byEndpoint.set(endpointOf(name), check);
  const taken = new Set(byEndpoint.values());
  const free = present.checks === undefined ? [] : checkNames.filter((check) => !taken.has(check));
  const servers = new Map(wanted);
  const checks = new Map<string, string>();
  for (const [name, options] of wanted) {
    const isNew = !present.servers.has(name) && options.endsWith(checkOptions);
    const check = isNew ? (byEndpoint.get(endpointOf(name)) ?? free.shift()) : present.servers.get(name)?.check;
    if (check === undefined) continue;
    byEndpoint.set(endpointOf(name), check);
    checks.set(check, addressOf(name));
    servers.set(name, options.replace(checkOptions, `track ${check}`));
  }
  return { servers, checks };
}

/**
 * Returns the commands that start and stop checks. A check must start before its servers are
 * enabled, or they stay down. It must stop after they are disabled, because it takes them along.
 */
export function changeChecks(
  { checks }: SharedChecks,
  present: PresentChecks,
): Record<'starts' | 'stops', readonly string[]> {
  const running = present.checks ?? new Set<string>();
  // A daemon that was killed between two commands can leave a running check without a server.
  const tracked = new Set([...present.servers.values()].map(({ check }) => check));
  const starts = [...checks]
    .filter(([check]) => !running.has(check) || !tracked.has(check))
    .flatMap(([check, address]) => [
      ...(running.has(check) ? [`disable server ${check}`] : []),
      `set server ${check} addr ${address.replace(':', ' port ')}`,
      `enable server ${check}`,
    ]);
  const stops = [...running].filter((check) => !checks.has(check)).map((check) => `disable server ${check}`);
  return { starts, stops };
}
