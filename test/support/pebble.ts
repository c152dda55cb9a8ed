/** Pebble, the test CA of Let's Encrypt, with a DNS server of its own. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { realClock } from '../../src/lib/real.ts';
import { freePort } from '../../src/lib/testing/free-port.ts';
import { internetThrough } from '../../src/node/daemon/internet.ts';
import { createInternalRoot, issueSite } from '../../src/pki/site.ts';
import { Outbound } from '../../src/worker/outbound/outbound.ts';
import { until } from '../e2e/hosts.ts';

const hmacKey = Buffer.from('the key of an external account for tests').toString('base64url');

interface Renewals {
  /** `ADDRESS:PORT` of the resolver that Pebble asks in place of its own DNS server. */
  readonly resolver: string;
  readonly lifeSeconds: number;
}

/**
 * It listens on `address`, and validates on `httpPort`. Only names that `point` gave resolve. With
 * `renewals`, certificates are short-lived, and each order is validated anew.
 */
export async function startPebble(dir: string, address: string, httpPort = 80, renewals?: Renewals) {
  const listen = async () => `${address}:${await freePort()}`;
  const [acme, management, dns, dnsManagement] = [await listen(), await listen(), await listen(), await listen()];
  const file = (name: string, text: string) => {
    writeFileSync(join(dir, name), text);
    return join(dir, name);
  };
  const root = createInternalRoot(Date.now());
  const own = issueSite(root, address, Date.now());
  const caFile = file('pebble-ca.pem', root.chainPem);
  const pebble = {
    listenAddress: acme,
    managementListenAddress: management,
    certificate: file('pebble.pem', own.chainPem),
    privateKey: file('pebble.key', own.keyPem),
    httpPort,
    certificateValidityPeriod: renewals?.lifeSeconds,
    externalAccountBindingRequired: true,
    externalAccountMACKeys: { tester: hmacKey },
  };
  const off = ['http01', 'https01', 'tlsalpn01', 'defaultIPv4', 'defaultIPv6'].map((name) => `-${name}=`);
  // Each validation sleeps for up to two seconds.
  const env = { PATH: process.env['PATH'], PEBBLE_VA_SLEEPTIME: '3', PEBBLE_WFE_NONCEREJECT: '15' };
  const resolver = renewals?.resolver ?? dns;
  const children = [
    // The folder in its name lets test hosts find what a killed run left.
    spawn('pebble-challtestsrv', ['-dns01', dns, '-management', dnsManagement, ...off], { argv0: join(dir, 'dns') }),
    spawn('pebble', ['-strict', '-dnsserver', resolver, '-config', file('pebble.json', JSON.stringify({ pebble }))], {
      env: { ...env, ...(renewals && { PEBBLE_AUTHZREUSE: '0' }) },
    }),
  ];
  let log = '';
  for (const output of children.flatMap(({ stdout, stderr }) => [stdout, stderr]))
    output.on('data', (chunk) => (log += String(chunk)));
  const internet = internetThrough(new Outbound({ clock: realClock, env: { SSL_CERT_FILE: caFile } }));
  const get = (url: string) =>
    until(url, async () => (await internet.send({ method: 'GET', url }, AbortSignal.timeout(60_000))).body);
  const directory = `https://${acme}/dir`;
  await get(`http://${dnsManagement}/`);
  return {
    directory,
    dns,
    /** The CA of its own HTTPS. */
    caFile,
    externalAccount: `tester:${hmacKey}`,
    rootPem: await get(`https://${management}/roots/0`),
    /** From version 2.6 on. */
    hasRenewalInfo: (await get(directory)).includes('renewalInfo'),
    issued: () => log.split('Issued certificate serial').length - 1,
    validations: () => log.split('set VALID by completed challenge').length - 1,
    orders: () => log.split('Added order').length - 1,
    async point(host: string, ...addresses: string[]) {
      for (const action of ['clear-a', 'add-a'])
        await fetch(`http://${dnsManagement}/${action}`, { method: 'POST', body: JSON.stringify({ host, addresses }) });
    },
    stop: () => Promise.all(children.map(async (child) => child.kill('SIGKILL') && once(child, 'exit'))),
  };
}
