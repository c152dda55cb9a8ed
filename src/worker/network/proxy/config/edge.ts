/** The first of a request's two passes through HAProxy. Pure. */
import { type ProxySetup, pathsIn } from '../layout.ts';
import { type Lane, writeFilter } from './interim.ts';
import { gzipMark, has, http2Version, isGrpc, onlyTryMark } from './terms.ts';

/**
 * Returns the edge: the frontend that holds the clients' connections, and passes each request to a
 * router. A client takes up to four files, and `maxconn` leaves the routers their share.
 */
export function edge({ dir, addresses, ports, silenceMs, files }: ProxySetup): string {
  const { map, certificates } = pathsIn(dir);
  const bind = (port: number) => `bind ${addresses.map((address) => `${address}:${port}`).join(',')} v6only`;
  const secure = `${bind(ports.https)} name https ssl crt-list ${certificates} strict-sni`;
  return `defaults edge
  mode http
  option abortonclose
  # Otherwise the kernel holds each piece of a plain stream for 200 ms.
  option http-no-delay
  timeout client ${silenceMs}
  timeout http-request 20s
  timeout http-keep-alive 75s
  timeout connect 5s
  timeout tunnel 1h
frontend web
  maxconn ${Math.floor(files / 4)}
  ${bind(ports.http)} name http
  # Over HTTP/2, HAProxy 2.6 ends a cut answer like a whole one.
.if version_atleast(${http2Version})
  ${secure} alpn h2,http/1.1
.else
  ${secure} alpn http/1.1
.endif
  option idle-close-on-response
  tcp-request connection expect-proxy layer4 if { src,map_ip(${map('trusted')}) -m str proxy }
  acl has_body req.hdr_val(content-length) gt 0
  acl has_body req.hdr(transfer-encoding) -m found
  http-request set-var(txn.repeatable) bool(1) if { method GET HEAD OPTIONS } !has_body !{ stopping }
  http-request set-header ${onlyTryMark} 1 if !${has('repeatable')}
  # After a switch to HTTP/2 the connection is a tunnel to one task, past all routes and their auth.
  http-request del-header upgrade if { req.hdr(upgrade) -i -m beg h2 }
  # Here, so that both tries of a request have the same id.
  http-request add-header x-request-id %[date(0,us),hex]%[rand,hex,bytes(8)] if !{ req.hdr(x-request-id) -m found }
  # The filter takes no condition but the type, so only an earlier pass can choose for it.
  compression algo gzip
  compression type ${gzipMark}
  http-request set-header ${gzipMark} 1
  # Over HTTP/2, only its length shows there that an answer was cut.
.if version_before(${http2Version})
  http-request del-header ${gzipMark} if { req.ver 2.0 }
.endif
  http-response replace-header content-type ^${gzipMark}(.*) '\\1' if { res.fhdr(content-type) -m beg ${gzipMark} }
  # These may get an interim answer before the final one.
  use_backend to_%[so_name]_pages if { req.fhdr(accept) -m sub text/html } || { req.hdr(expect) -m found }
  use_backend to_%[so_name]`;
}

/**
 * Returns the backend that leads from the edge to the routers. If a task closes without an answer,
 * HAProxy sends 502 only where both connections are new. Otherwise it closes too, which invites the
 * client to repeat the request. So only the first try of a safe request reuses a connection, and
 * all others get new ones. New connections also lead from a process that has handed over, and hears
 * of no more changes, to the current one.
 */
export function hop({ silenceMs }: ProxySetup, scheme: string, lane: Lane): string {
  const name = scheme + lane;
  return `backend to_${name}${writeFilter(lane)}
  # The router's limit comes first.
  timeout server ${silenceMs + 10_000}
  retries 1
  option redispatch 1
  retry-on conn-failure empty-response
  http-request disable-l7-retry if !{ var(txn.repeatable) -m found }
  use-server first if { var(txn.repeatable) -m found }
  server first /first-${name}.sock send-proxy-v2 weight 0 pool-max-conn 1024 pool-purge-delay 1s
  server last /${name}.sock send-proxy-v2 pool-max-conn 0
  # To HAProxy 2.6, no stream of HTTP/2 is on a new connection.
.if version_atleast(${http2Version})
  use-server grpc if { req.ver 2.0 } { req.fhdr(content-type) ${isGrpc} }
  server grpc /${name}.sock send-proxy-v2 weight 0 proto h2 max-reuse 0 pool-max-conn 0
.endif`;
}
