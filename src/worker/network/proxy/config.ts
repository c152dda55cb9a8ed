/** HAProxy's configuration. It has no text of a user: routes are rows of its maps. Pure. */
import { routesMax, strippedSegmentsMax } from '../../../model/routes.ts';

export interface ProxySetup {
  /** A folder in memory that only root can enter. */
  readonly dir: string;
  readonly addresses: readonly string[];
  readonly ports: { readonly http: number; readonly https: number };
  readonly threads: number;
  /** A request ends after this much silence, however long it has lasted. */
  readonly silenceMs: number;
}

/**
 * - `trusted`: block → `proxy` if it speaks the PROXY protocol, else `headers`.
 * - `challenges`: host → thumbprint.
 * - `routes`: `HOST/PATH/` → `routeFields`, joined by `|`.
 */
export const mapNames = ['trusted', 'challenges', 'routes'] as const;
export type MapName = (typeof mapNames)[number];

/** HAProxy ignores the last two. They tell the next daemon what the backend stands for. */
export const routeFields = ['backend', 'scheme', 'strip', 'redirect', 'password', 'target', 'counted'] as const;
export type RouteRow = Readonly<Record<(typeof routeFields)[number], string>>;
/** The value of a field that does not apply. */
export const unset = '-';

/** Backends cannot be added at run time. A route that changes its target needs a spare one. */
export const backendNames = Array.from({ length: routesMax + 128 }, (_, at) => `b${at}`);
export const successorPrefix = 'successor_';

export function pathsIn(dir: string) {
  return {
    config: `${dir}/haproxy.cfg`,
    socket: `${dir}/haproxy.sock`,
    jail: `${dir}/empty`,
    certificates: `${dir}/certificates.list`,
    map: (name: MapName) => `${dir}/${name}.map`,
  };
}

const field = (name: keyof RouteRow) => `var(txn.route),field(${routeFields.indexOf(name) + 1},|)`;

/** `stamp` comes back in `show info`. `servers`: by backend, those that the process starts with. */
export function configText(setup: ProxySetup, stamp: string, servers: ReadonlyMap<string, readonly string[]>): string {
  const paths = pathsIn(setup.dir);
  const backend = (name: string) => [`backend ${name}`, ...(servers.get(name) ?? []).map((one) => `  server ${one}`)];
  return `global
  description ${stamp}
  uid 65534
  gid 65534
  chroot ${paths.jail}
  nbthread ${setup.threads}
  fd-hard-limit 40000
  # Otherwise it would silently share its ports with another HAProxy.
  noreuseport
  tune.bufsize 32768
  hard-stop-after 1h
  stats socket ${paths.socket} mode 600 level admin expose-fd listeners
  ssl-default-bind-options ssl-min-ver TLSv1.2
  ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20
${frontend(setup)}
${successor(setup, 'http')}
${successor(setup, 'https')}
${backendDefaults(setup)}
${backendNames.flatMap(backend).join('\n')}
`;
}

function frontend({ dir, addresses, ports, silenceMs }: ProxySetup): string {
  const { map, certificates, jail } = pathsIn(dir);
  const bind = (port: number) => `bind ${addresses.map((address) => `${address}:${port}`).join(',')} v6only`;
  const lookUp = `concat(,txn.path,/),map_beg(${map('routes')})`;
  return String.raw`frontend web
  mode http
  ${bind(ports.http)} name http
  ${bind(ports.https)} name https ssl crt-list ${certificates} strict-sni alpn h2,http/1.1
  bind ${jail}/http.sock name http accept-proxy mode 666
  bind ${jail}/https.sock name https accept-proxy mode 666
  timeout client ${silenceMs}
  timeout http-request 20s
  timeout http-keep-alive 75s
  option idle-close-on-response
  http-error status 503 content-type text/plain string "No task of this service accepts a connection.\n"
  tcp-request connection expect-proxy layer4 if { src,map_ip(${map('trusted')}) -m str proxy }
  acl late var(txn.late) -m found
  http-request set-var(txn.late) bool(1) if { stopping }
  http-request allow if late
  http-request deny deny_status 400 if !{ req.hdr_cnt(host) eq 1 } || !{ req.fhdr(host) -m reg '^([\w.-]+|\[[\w:.]+\])(:\d+)?$' }
  http-request set-var(txn.host) req.fhdr(host),lower,field(1,:),rtrim(.)
  http-request set-var(txn.key) var(txn.host),map_str(${map('challenges')}) if { path_reg '^/\.well-known/acme-challenge/[\w-]{22,128}$' }
  http-request return status 200 content-type text/plain lf-string "%[path,field(-1,/)].%[var(txn.key)]" if { var(txn.key) -m found }
  # Another spelling of a path must not lead past the password of its route.
  http-request set-var(txn.path) 'path,url_dec,regsub([/;\x5c]+,/,g)'
  http-request deny deny_status 400 if !{ var(txn.path) -m beg / } || { var(txn.path) -m reg '/\.\.?(/|$)' }
  http-request set-var(txn.route) var(txn.host),${lookUp}
  http-request set-var(txn.route) var(txn.host),regsub(^[^.]+,*),${lookUp} if !{ var(txn.route) -m found }
  http-request return status 404 content-type text/plain string "No service has this address.\n" if !{ var(txn.route) -m found }
  acl trusted src,map_ip(${map('trusted')}) -m found
  http-request del-header '^(forwarded$|x[-_]forwarded[-_]|x[-_]real[-_]ip$)' -m reg if !trusted
  http-request add-header x-forwarded-for %[src]
  http-request add-header x-real-ip %[src] if !{ req.hdr(x-real-ip) -m found }
  http-request add-header x-forwarded-proto %[so_name] if !{ req.hdr(x-forwarded-proto) -m found }
  http-request add-header x-forwarded-host %[req.fhdr(host)] if !{ req.hdr(x-forwarded-host) -m found }
  use_backend ${successorPrefix}%[so_name] if late
  use_backend %[${field('backend')}]`;
}

/**
 * A process that has handed over hears of no more changes. So it passes the last request of each
 * connection to the current one, through a socket in their common root.
 */
function successor({ silenceMs }: ProxySetup, scheme: string): string {
  return `backend ${successorPrefix}${scheme}
  mode http
  timeout connect 5s
  timeout server ${silenceMs}
  timeout tunnel 1h
  server current /${scheme}.sock send-proxy-v2`;
}

/** These rules run in the route's backend, so that it counts their answers. */
function backendDefaults({ silenceMs }: ProxySetup): string {
  const strip = (count: number) =>
    String.raw`  http-request replace-path '^(/+[^/]*){${count}}/*(.*)' '/\2' if { ${field('strip')} -m str ${count} }`;
  return `defaults route
  mode http
  balance roundrobin
  timeout connect 1500ms
  timeout server ${silenceMs}
  timeout tunnel 1h
  timeout http-keep-alive 75s
  retries 3
  option redispatch 1
  retry-on conn-failure empty-response
  http-request disable-l7-retry if !{ method GET HEAD OPTIONS }
  http-request redirect location %[${field('redirect')}]%[pathq] code 308 if !{ ${field('redirect')} -m str -- ${unset} }
  http-request set-var(txn.password) ${field('password')}
  # A task may order certificates itself. Nobody is asked for a password in clear, though.
  http-request set-var(txn.challenge) bool(1) if { path_beg /.well-known/acme-challenge/ } { var(txn.password) -m str -- ${unset} }
  http-request redirect location https://%[var(txn.host)]%[pathq] code 308 if { so_name -m str http } { ${field('scheme')} -m str https } !{ req.hdr(x-forwarded-proto) -i https } !{ var(txn.challenge) -m found }
  http-request auth realm Restricted if !{ var(txn.password) -m str -- ${unset} } !{ 'req.fhdr(authorization),regsub("^basic +",,i),sha2(256),hex,strcmp(txn.password)' eq 0 }
${Array.from({ length: strippedSegmentsMax }, (_, at) => strip(at + 1)).join('\n')}`;
}
