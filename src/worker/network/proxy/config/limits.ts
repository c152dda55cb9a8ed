/**
 * The rules of `rate` and `auth`. Both count by route, client and minute of the clock, so
 * `Retry-After` is exact, and a client that goes on asking is let in again. Pure.
 */
import { wrongPasswordsMax } from '../../../../model/routes/proxy.ts';
import { pathsIn } from '../layout.ts';
import { field, has, lacks } from './terms.ts';

export const limitTables = `backend counts
  stick-table type string len 96 size 100k expire 1m store gpc0
backend logins
  stick-table type string len 96 size 10k expire 1d`;

const refuse = String.raw`return status 429 content-type text/plain string "Too many requests.\n" hdr retry-after %[date,mod(60),neg,add(60)]`;

/**
 * Returns the rules that name the client and its minute, and count its request unless that is a
 * second try. `sc_inc_gpc0` counts and reads in one step, so no other thread comes between.
 */
export function writeRateRules(): string {
  return `  http-request set-var-fmt(txn.who) %[${field('backend')}]/%[var(txn.client),ipmask(32,64)] if !${lacks('rate')} || !${lacks('password')}
  http-request set-var-fmt(txn.minute) %[var(txn.who)]/%[date,div(60)] if ${has('who')}
  http-request set-var(txn.rate) ${field('rate')} if !${lacks('rate')} !${has('again')}
  http-request track-sc1 var(txn.minute) table counts if ${has('rate')}
  http-request ${refuse} if { sc_inc_gpc0(1),sub(txn.rate) gt 0 }`;
}

/**
 * Returns the rules that ask for a password, limit guesses, and name the user to the task. They
 * follow those of `rate`. A request takes the last two of HAProxy 2.6's three counters here.
 */
export function writePasswordRules(dir: string): string {
  return `  http-request set-var(txn.given) 'req.fhdr(authorization),regsub("^basic +",,i),sha2(256),hex' if !${lacks('password')}
  # A right password must fail too, or guessing would go on. An address that has logged in is spared.
  http-request ${refuse} if ${has('given')} { var(txn.minute),concat(/wrong),table_gpc0(counts) ge ${wrongPasswordsMax} } !{ var(txn.who),in_table(logins) }
  http-request set-var(txn.user) var(txn.given),concat(/,txn.password),map_str(${pathsIn(dir).map('users')})
  http-request track-sc2 var(txn.who) table logins if ${has('user')}
  # A client that repeats an old password counts once.
  http-request track-sc0 var(txn.given),bytes(0,16),concat(/,txn.minute) table counts if ${has('given')} !${has('user')}
  http-request track-sc2 var(txn.minute),concat(/wrong) table counts if { sc_inc_gpc0(0) eq 1 }
  http-request sc-inc-gpc0(2) if ${has('given')} !${has('user')}
  http-request auth realm Restricted if !${lacks('password')} !${has('user')}
  # A trusted proxy, such as a CDN, passes on what its visitor has sent.
  http-request del-header '^x[-_]forwarded[-_]user$' -m reg if !${lacks('dropsUser')}
  http-request set-header x-forwarded-user %[var(txn.user),b64dec] if ${has('user')}`;
}
