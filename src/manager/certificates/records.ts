/** Keeps the table `certificate` in step with the routes, as far as that needs no CA. */
import { defined } from '../../lib/defined.ts';
import { invalid, messageOf } from '../../lib/errors.ts';
import { acmeAccountId, type Certificate, certificateId, internalRootId } from '../../model/routes/certificate.ts';
import type { Route } from '../../model/routes/route.ts';
import { secretText } from '../../model/secret.ts';
import type { ClusterView } from '../../model/view.ts';
import { generateKey } from '../../pki/certificate.ts';
import { createInternalRoot, issueSite, readSite } from '../../pki/site.ts';
import type { Transaction } from '../store/port.ts';
import { thumbprintOf } from './acme.ts';
import { dayMs, latestRenewal, usualRenewal } from './timing.ts';

/** An undefined value removes its field. */
export type Patch = { readonly [K in Exclude<keyof Certificate, 'id' | 'meta'>]?: Certificate[K] | undefined };

export function patch(tx: Transaction, id: string, changes: Patch): void {
  const { meta, ...stored }: Partial<Certificate> = tx.get('certificate', id) ?? {};
  const draft = defined({ ...stored, ...changes, id });
  if (meta === undefined) tx.create('certificate', draft);
  else if (JSON.stringify(draft) !== JSON.stringify(stored)) tx.update('certificate', draft);
}

export interface RecordChange {
  /** When the change is due, by the wall clock. */
  readonly at: number;
  readonly write: (tx: Transaction) => void;
}

/**
 * Yields the changes of certificate records that the routes call for, each with its time. `sites`
 * has one route with TLS for each host.
 */
export function* dueChanges(
  view: ClusterView,
  sites: ReadonlyMap<string, Route>,
  now: number,
  canOrder: boolean,
): Iterable<RecordChange> {
  const error = canOrder ? undefined : 'this cluster asks no CA: use a name that ends in .localhost';
  const sources = new Set([...sites.values()].map(({ tls }) => tls));
  if (sources.has('internal')) yield* once(view, internalRootId, () => ({ issued: createInternalRoot(now) }));
  if (sources.has('auto')) yield* once(view, acmeAccountId, newAccount);
  for (const route of sites.values()) {
    if (route.tls === 'auto') yield* once(view, certificateId('auto', route.host), () => ({ host: route.host, error }));
    else yield* route.tls === 'own' ? copyOwn(view, route) : issueInternal(view, route, now);
  }
  for (const record of view.list('certificate')) {
    if (record.host === undefined) continue;
    const { tls = 'off' } = sites.get(record.host) ?? {};
    const used = tls === 'off' ? undefined : certificateId(tls, record.host);
    if (used === record.id) yield* markExpiring(record, now);
    // A certificate that its route no longer uses serves until its successor is issued.
    else if (used === undefined || view.get('certificate', used)?.issued !== undefined)
      yield { at: retainedUntil(record), write: (tx) => tx.remove('certificate', record.id) };
  }
}

function* once(view: ClusterView, id: string, make: () => Patch): Iterable<RecordChange> {
  if (view.get('certificate', id) !== undefined) return;
  yield { at: 0, write: (tx) => patch(tx, id, tx.get('certificate', id) === undefined ? make() : {}) };
}

function newAccount(): Patch {
  const keyPem = generateKey();
  return { account: { keyPem, thumbprint: thumbprintOf(keyPem) } };
}

/**
 * Copies a route's own certificate from its secret into the record, after checking it. Proxies get
 * this copy, so the last good certificate stays when the secret does not fit.
 */
function* copyOwn(view: ClusterView, { host, certificate: name = '' }: Route): Iterable<RecordChange> {
  const id = certificateId('own', host);
  const secret = view.secretByName(name);
  const origin = secret?.id ?? name;
  if (view.get('certificate', id)?.origin === origin) return;
  const read = (): Patch => {
    try {
      if (secret === undefined) throw invalid('it does not exist');
      return { issued: readSite(secretText(secret), host), error: undefined, isExpiring: undefined };
    } catch (error) {
      return { error: `secret ${name}: ${messageOf(error)}` };
    }
  };
  yield { at: 0, write: (tx) => patch(tx, id, { host, origin, ...read() }) };
}

function* issueInternal(view: ClusterView, { host }: Route, now: number): Iterable<RecordChange> {
  const id = certificateId('internal', host);
  const root = view.get('certificate', internalRootId)?.issued;
  const issued = view.get('certificate', id)?.issued;
  // No certificate outlives the root, so a certificate that ends with the root needs no renewal.
  if (root === undefined || root.notAfter <= now || issued?.notAfter === root.notAfter) return;
  yield {
    at: issued === undefined || issued.notBefore > now ? 0 : usualRenewal(issued),
    write: (tx) => patch(tx, id, { host, issued: issueSite(root, host, tx.now), isExpiring: undefined }),
  };
}

/**
 * Sets or clears the record's `isExpiring`. That write is what causes the event about an expiring
 * certificate.
 */
function* markExpiring({ id, issued, isExpiring }: Certificate, now: number): Iterable<RecordChange> {
  if (issued === undefined || (isExpiring && latestRenewal(issued) <= now)) return;
  const write = (tx: Transaction) => {
    const current = tx.get('certificate', id)?.issued;
    if (current !== undefined) patch(tx, id, { isExpiring: latestRenewal(current) <= tx.now || undefined });
  };
  yield { at: isExpiring ? 0 : latestRenewal(issued), write };
}

/**
 * Returns until when an unused record is kept. A record from the CA outlives its route, because its
 * certificate, order and failures count against the CA's limits.
 */
function retainedUntil({ id, host = '', issued, retry, order }: Certificate): number {
  if (id !== certificateId('auto', host)) return 0;
  return Math.max(issued?.notAfter ?? 0, retry?.earliest ?? 0, order === undefined ? 0 : order.at + dayMs);
}
