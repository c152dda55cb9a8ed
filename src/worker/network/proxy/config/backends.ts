/** What a route does to its requests and answers, once a router has chosen it. Pure. */
import { type HeaderName, headerNames } from '../../../../model/routes/headers.ts';
import { strippedSegmentsMax } from '../../../../model/routes/route.ts';
import { type ProxySetup, pathsIn, removed, streamsTable, unset } from '../layout.ts';
import { writePasswordRules, writeRateRules } from './limits.ts';
import { field, gzipMark, has, http2Version, isGrpc, lacks, upTo } from './terms.ts';

const textTypes = String.raw`^(text/(html|css|plain|xml|csv|javascript)|application/((x-)?javascript|wasm|([\w.-]+\+)?(json|xml))|image/svg\+xml) *(;|$)`;
/**
 * Matches a `Cache-Control` that forbids caching, which a route may therefore set on failures too.
 * `private` counts only without a lifetime, with which a browser would keep the failure.
 */
const forbidsCaching = '(^|,) *no-(store|cache) *(,|$)|^(?!.*age="?0*[1-9]).*(private|max-age=0)';

/**
 * Returns the settings and rules that all routes' backends share. The rules run there, and not in
 * the router, so that the backend counts their answers.
 */
export function backendDefaults({ dir, silenceMs }: ProxySetup): string {
  const strip = (count: number) =>
    String.raw`  http-request replace-path '^(/+[^/]*){${count}}/*(.*)' '/\2' if { ${field('strip')} -m str ${count} }`;
  const move = (count: number): string =>
    `  http-request set-var(txn.rest) 'pathq,regsub("^(/+[^/?]*){${count}}",)' if { var(txn.moved) -m str ${count} }`;
  // Without `no-cache`, a browser would follow a redirect even after a rollback has removed it.
  const redirect = (url: string): string => `return status 308 hdr location ${url} hdr cache-control no-cache`;
  return String.raw`defaults route
  mode http
  balance roundrobin
  option abortonclose
  timeout connect 1500ms
  timeout check 1500ms
  timeout server ${silenceMs}
  timeout tunnel 1h
  timeout http-keep-alive 75s
  retries 3
  option redispatch 1
  retry-on conn-failure
  option http-no-delay
${headerRules()}
  # An edge that makes no offer would leave the mark in the answer.
  http-request set-var(txn.gzip) bool(0) if !${lacks('compress')} { req.hdr(${gzipMark}) -m found }
  http-request set-var(txn.gzip) bool(1) if { var(txn.gzip) -m found } { req.hdr(accept-encoding) -i -m beg gzip }
  http-request del-header ${gzipMark}
  http-request allow if !${lacks('plain')} { so_name -m str https } || !${lacks('plain')} { ${field('scheme')} -m str http }
  http-request set-var-fmt(txn.source) %[${field('allow')}]/%[var(txn.client),hex,length]/%[var(txn.client),hex] if !${lacks('allow')}
  http-request return status 403 content-type text/plain string "Your address may not use this route.\n" if !${lacks('allow')} !{ var(txn.source),map_beg(${pathsIn(dir).map('allowed')}) -m found }
  http-request set-var(txn.moved) ${field('moved')} if !${lacks('redirect')}
  http-request set-var(txn.rest) pathq if { var(txn.moved) -m str -- ${unset} }
${upTo(strippedSegmentsMax).map(move).join('\n')}
  http-request ${redirect(`%[${field('redirect')}]%[var(txn.rest)]`)} if ${has('moved')}
  http-request set-var(txn.password) ${field('password')}
  # A task may order certificates itself. Nobody is asked for a password in clear, though.
  http-request set-var(txn.challenge) bool(1) if { var(txn.path) -m beg /.well-known/acme-challenge/ } ${lacks('password')}
  http-request ${redirect('https://%[var(txn.host)]%[pathq]')} if { so_name -m str http } { ${field('scheme')} -m str https } !{ req.hdr(x-forwarded-proto) -i https } !{ var(txn.challenge) -m found }
  http-request set-header x-forwarded-prefix %[req.fhdr(x-forwarded-prefix),rtrim(/)]%[${field('prefix')}] if !${lacks('strip')}
${upTo(strippedSegmentsMax).map(strip).join('\n')}
  # Only these options have later rules.
  http-request allow if ${lacks('rate')} ${lacks('password')} ${lacks('dropsUser')} ${lacks('stripAuth')}
${writeRateRules()}
${writePasswordRules(dir)}
  http-request del-header authorization if !${lacks('stripAuth')}
  # Over HTTP/1.1 to the edge, gRPC's trailers need chunks, and its errors must not gain an empty body.
.if version_before(${http2Version})
  http-response del-header content-length if { res.fhdr(content-type) ${isGrpc} }
  http-response set-header content-length 0 if { res.hdr(grpc-status) -m found } { res.fhdr(content-type) ${isGrpc} }
.endif
  http-response track-sc0 srv_name table ${streamsTable} if { status 101 } || { res.hdr(content-type) -i -m beg text/event-stream }
${gzipRules()}`;
}

/**
 * Returns the rules that set and remove a route's headers in answers, also in the proxy's own. They
 * let no failure be cached, and set HSTS only for HTTPS.
 */
function headerRules(): string {
  const readHeader = (name: HeaderName): string => `${field('headers')},field(${headerNames.indexOf(name) + 1},:)`;
  const conditions: Partial<Record<HeaderName, string>> = {
    'Strict-Transport-Security': '{ var(txn.scheme) -i -m str https }',
    'Cache-Control': `{ status lt 400 } || { ${readHeader('Cache-Control')},b64dec -i -m reg '${forbidsCaching}' }`,
  };
  const rules = headerNames.map((name) => {
    const value = readHeader(name);
    return `  http-after-response del-header ${name} if { ${value} -m str ${removed} }
  http-after-response set-header ${name} %[${value},b64dec] if { ${value},length gt 1 } ${conditions[name] ?? ''}`;
  });
  return `  http-request set-var-fmt(txn.scheme) %[req.hdr(x-forwarded-proto,1)] if !${lacks('headers')}
  http-after-response allow if !{ var(txn.scheme) -m found }
${rules.join('\n')}`;
}

/**
 * Returns the rules that mark an answer for the edge to compress. They must come last, because
 * `allow` skips all later rules.
 */
function gzipRules(): string {
  return `  http-response allow if !{ var(txn.gzip) -m found }
  http-response allow if !{ status 200 } || { res.hdr_val(content-length) lt 1024 } || !{ res.fhdr(content-type) -i -m reg '${textTypes}' }
  http-response allow if { res.hdr(content-encoding) -m found } || { res.hdr(cache-control) -i no-transform }
  # There the end of each piece of a stream may wait for the next.
.if version_before(${http2Version})
  http-response allow if !{ res.hdr(content-length) -m found }
.endif
  http-response add-header vary Accept-Encoding if !{ var(txn.gzip) -m bool } !{ res.hdr(vary) -i accept-encoding }
  http-response allow if !{ var(txn.gzip) -m bool }
  http-response del-header accept-ranges
  http-response replace-header content-type (.*) '${gzipMark}\\1'`;
}
