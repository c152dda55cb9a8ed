/** The cluster's settings for routes. They are labels, which `tscluster update` sets. */
import { invalid } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';
import { secretValue } from '../secret.ts';
import type { Labels } from '../spec.ts';
import { parseConstraint } from '../values/constraint.ts';
import { type LabelValue, label, list, trueOrFalse } from '../values/label.ts';
import { block, within } from '../values/parse.ts';
import { stripWildcard } from './wildcard.ts';

export const letsEncrypt = 'https://acme-v02.api.letsencrypt.org/directory';
const trustedProxiesMax = 256;

const named = (read: (text: string) => string) => (text: string, name: string) =>
  within(`label ${name}`, () => read(text));
const single = (read: (text: string) => string): LabelValue<string> => ({ form: 'text', parse: named(read) });

export const routeSettings = {
  nodes: label('tscluster.route-nodes', list(named(constraint)), []),
  trustedProxies: label('tscluster.trusted-proxies', list(named(block)), []),
  proxyProtocol: label('tscluster.proxy-protocol', trueOrFalse, false),
  acmeDirectory: label('tscluster.acme-directory', single(httpsUrl), letsEncrypt),
  acmeEmail: label('tscluster.acme-email', single(email), ''),
  /** The name of a secret with `KEY_ID:HMAC_KEY`. */
  acmeEab: label('tscluster.acme-eab', secretValue, ''),
};

/** Checks the cluster's labels for routes. Errors: `invalid`. */
export function checkRouteSettings(labels: Labels): void {
  for (const { parse } of Object.values(routeSettings)) parse(labels);
  const trusted = routeSettings.trustedProxies.read(labels).length;
  if (trusted > trustedProxiesMax)
    throw invalid(`at most ${trustedProxiesMax} blocks of trusted proxies, not ${trusted}`);
  if (trusted === 0 && routeSettings.proxyProtocol.read(labels))
    throw invalid('the PROXY protocol is accepted from trusted proxies only: name them with --trusted-proxies');
}

const otherSources = 'use "tls: internal", or "certificate" with a secret of your own';

/**
 * Returns why the CA would sign no certificate for the host, or undefined if it may. A private CA
 * signs private names.
 */
export function whyNoCaSigns(host: string, directory: string): string | undefined {
  const name = stripWildcard(host);
  const isPrivate =
    !name.includes('.') || /\.(internal|local|localdomain|test|invalid|lan|home|corp|arpa|\d+)$/.test(name);
  return isPrivate && directory === letsEncrypt ? `Let's Encrypt signs only public names: ${otherSources}` : undefined;
}

/**
 * Returns why the cluster orders no certificate for the host, if so. Example names are not ordered
 * from Let's Encrypt, so that a file copied from a manual deploys without troubling a public
 * server.
 */
export function whyNotOrdered(host: string, directory: string): string | undefined {
  const isExample = directory === letsEncrypt && /(^|\.)example(\.(com|net|org))?$/.test(host);
  return isExample ? `${host} is reserved for examples: use a name of your own` : whyNoCaSigns(host, directory);
}

function constraint(text: string): string {
  parseConstraint(text);
  return text;
}

function httpsUrl(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url?.protocol === 'https:' && url.username + url.password === '') return url.href;
  throw invalid(`${quote(text)} is not an https:// URL without a password`);
}

function email(text: string): string {
  if (/^[\w.+'-]{1,64}@[a-z0-9.-]{1,253}$/i.test(text)) return text;
  throw invalid(`${quote(text)} is not an email address`);
}
