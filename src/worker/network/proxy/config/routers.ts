/** The frontends of a request's second pass, which choose its route and log it. Pure. */
import { loggedHeaderCharsMax } from '../../../../model/routes/log.ts';
import { defaultErrorPage, trialToken } from '../../../../model/routes/proxy.ts';
import { hashingSuffix, type ProxySetup, pathsIn, probeBackend } from '../layout.ts';
import { type Lane, lanes, writeFilter } from './interim.ts';
import { field, has, lacks, logLineBytesMax, onlyTryMark, upTo } from './terms.ts';

/**
 * The most balancers in a row before the proxy, and the most lines of their `X-Forwarded-For`, that
 * are read.
 */
const forwardersMax = 4;
const noteService = `set-var(txn.service) ${field('target')},field(1,:)`;

/** Returns the routers of all lanes with the rules that they share. `log.ts` reads their log. */
export function routers({ dir, silenceMs }: ProxySetup): string {
  const page = `%[${field('page')},map_str(${pathsIn(dir).map('pages')},${btoa(defaultErrorPage)}),b64dec]`;
  const writeFailure = (status: number): string =>
    `  http-error status ${status} content-type "text/html; charset=utf-8" hdr cache-control no-store lf-string "${page}"`;
  return `defaults router
  mode http
  option abortonclose
  option idle-close-on-response
  timeout client ${silenceMs + 10_000}
${[502, 503, 504].map(writeFailure).join('\n')}
  option dontlognull
  option log-separate-errors
  log ring@requests len ${logLineBytesMax} format raw local0
  log ring@failures len ${logLineBytesMax} format raw local0 err
  log-format "%pid.%rt %f %Ts%ms+%Ti %Ta %ST %ts %s/%[var(txn.service)] %[var(txn.client)] %[var(txn.host)] {%B,%Tr,%[var(txn.user)],%hr} %HM %HPO"
${clientRules(dir)}
${writeHostRules(dir)}
${choiceRules(dir)}
${hashRules(dir)}
${lanes.map((lane) => writeRouters(dir, lane)).join('\n')}`;
}

/**
 * Returns the two routers of a lane: `first` for a try that the edge may repeat, and `last` for all
 * others.
 */
function writeRouters(dir: string, lane: Lane): string {
  const write = (name: string, prefix: string, ownLines: string): string => `frontend ${name}${lane}${writeFilter(lane)}
  bind ${pathsIn(dir).jail}/${prefix}http${lane}.sock name http accept-proxy mode 666
  bind ${pathsIn(dir).jail}/${prefix}https${lane}.sock name https accept-proxy mode 666
  capture request header user-agent len ${loggedHeaderCharsMax}
  capture request header referer len ${loggedHeaderCharsMax}
  capture request header x-request-id len 64
${ownLines}
  use_backend %[var(txn.twin)] if { var(txn.twin),nbsrv gt 0 }
  use_backend %[${field('backend')}]`;
  const last = `  http-request set-var(txn.again) bool(1) if !{ req.hdr(${onlyTryMark}) -m found }
  # A second try is not bound to the task that gave no answer.
  http-request unset-var(txn.twin) if ${has('again')}
  http-request del-header ${onlyTryMark}`;
  const first = `  # Without an answer, the edge tries once more.
  errorfile 502 /dev/null`;
  return `${write('last', '', last)}\n${write('first', 'first-', first)}`;
}

/**
 * Returns the rules that find the client's address and set the forwarding headers. The client is
 * the last address in the chain that is no trusted proxy. It may have made up those before it.
 */
function clientRules(dir: string): string {
  const isTrusted = `map_ip(${pathsIn(dir).map('trusted')}) -m found`;
  const bare = String.raw`regsub("^\[|\].*","",g),regsub("^(::ffff:)?([\d.]+)(:\d+)?$","\2",i)`;
  const stepBack = (at: number) =>
    `  http-request set-var(txn.sender) 'req.hdr(x-forwarded-for,-${at}),${bare}' if chained { var(txn.sender),${isTrusted} }`;
  const lines = upTo(forwardersMax).map((at) => `%[req.fhdr(x-forwarded-for,-${at})], `);
  return `  acl trusted src,${isTrusted}
  acl chained var(txn.sender) -m found
  http-request del-header '^(forwarded$|x[-_]forwarded[-_]|x[-_]real[-_]ip$)' -m reg if !trusted
  http-request set-var(txn.sender) src if { req.hdr(x-forwarded-for) -m found }
${upTo(forwardersMax).map(stepBack).join('\n')}
  http-request set-var(txn.client) src if !chained
  http-request set-var(txn.client) var(txn.sender),ipmask(32,128) if chained
  http-request set-header x-forwarded-for %[src] if !chained
  http-request set-header x-forwarded-for "${lines.toReversed().join('')}%[src]" if chained
  http-request replace-header x-forwarded-for '^[, ]+(.*)' '\\1' if chained
  http-request set-header x-real-ip %[var(txn.client)] if chained || !{ req.hdr(x-real-ip) -m found }
  http-request add-header x-forwarded-proto %[so_name] if !{ req.hdr(x-forwarded-proto) -m found }
  http-request add-header x-forwarded-host %[req.fhdr(host)] if !{ req.hdr(x-forwarded-host) -m found }`;
}

/** Returns the rules that read the host, and answer a balancer's check, which needs none. */
function writeHostRules(dir: string): string {
  return String.raw`  acl asks_up path /.tscluster/up
  http-request deny deny_status 400 if !{ req.hdr_cnt(host) eq 1 } !asks_up || !{ req.fhdr(host) -m reg '^([\w.-]{1,254}|\[[\w:.]+\])(:\d+)?$' } !asks_up
  http-request set-var(txn.host) req.fhdr(host),lower,field(1,:),rtrim(.)
${writeShortcut(dir)}
  http-request set-log-level silent if asks_up
  http-request return status 503 content-type text/plain string "This host shuts down.\n" if asks_up { str(closing),map_str(${pathsIn(dir).hostMap}) -m str true }
  http-request return status 200 content-type text/plain string "up\n" if asks_up { nbsrv(${probeBackend}) gt 0 }
  http-request return status 503 content-type text/plain string "This proxy reaches no task.\n" if asks_up`;
}

function choiceRules(dir: string): string {
  const { map } = pathsIn(dir);
  const lookUp = `concat(,txn.path,/),map_beg(${map('routes')})`;
  const lookUpGuarded = `concat(,txn.path,/),lower,map_beg(${map('guarded')}),map_str(${map('routes')})`;
  return String.raw`  http-request set-var(txn.key) var(txn.host),map_str(${map('challenges')}) if { path_beg /. } { path_reg '^/\.well-known/acme-challenge/[\w-]{22,128}$' }
  http-request return status 200 content-type text/plain lf-string "%[path,field(-1,/)].%[var(txn.key)]" if { var(txn.key) -m found }
  # Another spelling of a path must not lead past the password of its route.
  http-request set-var(txn.path) 'path,url_dec,regsub([/;\x5c]+,/,g)'
  http-request unset-var(txn.path) if !{ var(txn.path) -m beg / } || { var(txn.path) -m reg '/\.\.?(/|$)' }
  http-request set-var(txn.route) var(txn.host),${lookUp}
  # Nor must another case. A protected route that matches without case wins over a shorter choice.
  http-request set-var(txn.guarded) var(txn.host),${lookUpGuarded}
  http-request set-var(txn.guarded) var(txn.host),regsub(^[^.]+,*),${lookUpGuarded} if !{ var(txn.route) -m found } !{ var(txn.guarded) -m found }
  http-request set-var(txn.route) var(txn.host),regsub(^[^.]+,*),${lookUp} if !{ var(txn.route) -m found }
  http-request set-var(txn.precedence) ${field('precedence')} if { var(txn.guarded) -m found }
  http-request set-var(txn.route) var(txn.guarded) if !{ var(txn.route) -m found } || { ${field('precedence', 'guarded')},sub(txn.precedence) gt 0 }
  http-request deny deny_status 400 if !{ var(txn.path) -m found } !{ ${field('anyPath')} -m str yes }
  # The leader's trial may come before its answer is known here, and must not count as a route's error.
  http-request return status 404 content-type text/plain string "No service has this address.\n" if !{ var(txn.route) -m found } || { path /.well-known/acme-challenge/${trialToken} }
  # This comes last, because a request that was refused above may be meant for another route.
  http-request ${noteService}`;
}

/**
 * Returns the rules that let a request over HTTPS skip the router's later rules, if its host has
 * one route with one release. A route with `rate` needs them: they mark a second try, which must
 * not be counted again.
 */
function writeShortcut(dir: string): string {
  const { map } = pathsIn(dir);
  return `  http-request set-var(txn.route) var(txn.host),concat(/),map_str(${map('routes')})
  http-request ${noteService} if { ${field('anyPath')} -m str yes } ${lacks('rate')} { so_name -m str https } !{ path_beg /. } !{ ${field('backend')},map_str(${map('hashed')}) -m found }
  http-request del-header ${onlyTryMark} if ${has('service')}
  http-request allow if ${has('service')}`;
}

/**
 * Returns the rules that send a request to its hashing backend, if the backend has a row in the map
 * `hashed`. `hashing.ts` decides which have one.
 */
function hashRules(dir: string): string {
  return `  http-request set-var(txn.hashed) ${field('backend')},map_str(${pathsIn(dir).map('hashed')})
  http-request set-var(txn.twin) ${field('backend')},concat(${hashingSuffix}) if { var(txn.hashed) -m found }
  http-request set-var-fmt(txn.visitor) %[var(txn.client)] if { var(txn.hashed) -m str address }
  http-request set-var-fmt(txn.visitor) %[var(txn.client)]/%[req.fhdr(user-agent),crc32] if { var(txn.hashed) -m str browser }`;
}
