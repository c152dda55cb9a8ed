import { createHash, X509Certificate } from 'node:crypto';
import type { Command } from 'commander';
import type { ApiNode, ApiSwarm, Client } from '../../client/index.ts';
import { decodeText } from '../../lib/decode.ts';
import { defined } from '../../lib/defined.ts';
import { findRootCreation } from '../../pki/root-life.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { collect, duration } from '../options.ts';
import { Display } from '../output/display.ts';
import { readData } from '../read-data.ts';
import { timeLimit, timeoutOption, waitUntil } from '../waiting.ts';
import { changeCluster } from './change.ts';

interface Options {
  readonly caCert?: string;
  readonly caKey?: string;
  readonly certExpiry?: number;
  readonly detach?: boolean;
  readonly externalCa?: string[];
  readonly quiet?: boolean;
  readonly rotate?: boolean;
  readonly timeout?: number;
}

const onlyWithRotate = {
  caCert: 'ca-cert',
  caKey: 'ca-key',
  certExpiry: 'cert-expiry',
  externalCa: 'external-ca',
} as const;

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('--ca-cert <file>', 'New root certificate (PEM); the present one cancels a rotation')
    .option('--ca-key <file>', 'Key of that certificate (PEM); not needed for the present one')
    .option('--cert-expiry <duration>', 'Validity period for node certificates (ns|us|ms|s|m|h)', duration)
    .option('-d, --detach', 'Exit immediately instead of waiting for the root rotation to converge')
    .option('--external-ca <spec>', 'Not supported: the managers sign all certificates', collect)
    .option('-q, --quiet', 'Suppress progress output')
    .option('--rotate', 'Replace the root certificate, by default with a new one')
    .addOption(timeoutOption('10m'))
    .action((options: Options) => (options.rotate === true ? rotate(ctx, options) : show(ctx, options)));
}

/**
 * Prints the root certificate. Standard output gets only the certificate, for scripts. Further
 * information is printed only on a terminal.
 */
async function show(ctx: Context, options: Options): Promise<void> {
  for (const [key, flag] of Object.entries(onlyWithRotate)) {
    if (Object.hasOwn(options, key))
      throw new CliError(`Error: \`--${flag}\` flag requires the \`--rotate\` flag to update the CA`);
  }
  await print(ctx, await ctx.client());
}

async function print(ctx: Context, client: Client): Promise<void> {
  const { TLSInfo, RootRotationInProgress, TsCluster } = await client.swarm.inspect();
  const root = TLSInfo?.TrustRoot ?? '';
  if (root === '') throw new CliError('Error: No CA information available');
  ctx.stdout.write(`${root.trim()}\n`);
  if (ctx.stdout.isTTY !== true) return;
  const { validTo } = new X509Certificate(root);
  const made = TsCluster?.UnlockKeyMade;
  ctx.stderr.write(
    `Root certificate:   created ${day(findRootCreation(root))}, valid until ${day(validTo)}\n` +
      `Node certificates:  ${firstEnd(await client.nodes.list())}\n` +
      `Unlock key:         ${made === undefined ? 'none, autolock is off' : `created ${day(made)}`}\n`,
  );
  if (RootRotationInProgress === true)
    ctx.stderr.write(
      'A rotation of the root is under way: "tscluster node ls" shows the nodes that have not followed yet.\n',
    );
}

/**
 * Says which node's certificate expires first, and when. An imminent expiry means that the node
 * failed to renew.
 */
function firstEnd(nodes: readonly ApiNode[]): string {
  const ends = nodes.flatMap(({ Description, TsCluster }) =>
    TsCluster?.Certificate === undefined ? [] : [{ end: TsCluster.Certificate.ValidTo, host: Description?.Hostname }],
  );
  const [first] = ends.sort((a, b) => Date.parse(a.end) - Date.parse(b.end));
  return first === undefined
    ? 'not reported yet'
    : `the first to expire is that of ${first.host}, on ${day(first.end)}`;
}

function day(date: string | number): string {
  return new Date(date).toISOString().slice(0, 10);
}

async function rotate(ctx: Context, options: Options): Promise<void> {
  const { caCert, caKey, externalCa, detach, quiet = false } = options;
  if (externalCa !== undefined && caCert === undefined)
    throw new CliError(
      "Error: rotating to an external CA requires the `--ca-cert` flag to specify the external CA's cert",
    );
  const read = async (file: string | undefined) =>
    file === undefined ? '' : decodeText(await readData(ctx, file, 'a file of certificates or keys'), file);
  const given = { SigningCACert: await read(caCert), SigningCAKey: await read(caKey) };
  const client = await ctx.client();
  await changeCluster(client, ({ CAConfig, ...spec }) => ({
    ...spec,
    CAConfig: {
      ...CAConfig,
      ...given,
      ...defined({
        NodeCertExpiry: options.certExpiry,
        ExternalCAs: externalCa?.map((URL) => ({ Protocol: 'cfssl', URL })),
      }),
      ...(caCert === undefined && caKey === undefined ? { ForceRotate: (CAConfig.ForceRotate ?? 0) + 1 } : {}),
    },
  }));
  if (!quiet && (await client.access.list()).length > 0)
    ctx.stderr.write('Access from other machines ends with the old root: create it again ("tscluster access ls").\n');
  if (detach === true) return;
  const display = new Display(ctx, quiet);
  const limit = timeLimit(ctx, options.timeout ?? 600e9);
  await waitUntil(ctx, { see: 'tscluster node ls', limit, display }, async () => {
    const { lines, isDone } = progressOf(await client.swarm.inspect(), await client.nodes.list());
    display.show(lines);
    return isDone;
  });
  if (!quiet) await print(ctx, client);
}

/**
 * Describes the progress of a root rotation. First every node gets a certificate of the desired
 * root, and only then do the nodes drop the old root.
 */
export function progressOf({ TLSInfo = {}, RootRotationInProgress }: ApiSwarm, nodes: readonly ApiNode[]) {
  const own = nodes.map(({ Description }) => Description.TLSInfo);
  const renewed = own.filter(
    (info) =>
      info?.CertIssuerPublicKey === TLSInfo.CertIssuerPublicKey &&
      info?.CertIssuerSubject === TLSInfo.CertIssuerSubject,
  );
  const isOver = renewed.length === nodes.length && RootRotationInProgress !== true;
  const alone = isOver ? own.filter((info) => info?.TrustRoot === TLSInfo.TrustRoot) : [];
  const digest = createHash('sha256')
    .update(TLSInfo.TrustRoot ?? '')
    .digest('hex');
  const waiting = nodes.filter((node) => !renewed.includes(node.Description.TLSInfo));
  const away = waiting.filter(({ Status }) => Status.State !== 'ready').map(nameOf);
  return {
    isDone: isOver && alone.length === nodes.length,
    lines: [
      ['digest', `desired root digest: sha256:${digest}`],
      ['certificates', `  rotated TLS certificates:  ${renewed.length}/${nodes.length} nodes`],
      ['roots', `  rotated CA certificates:   ${alone.length}/${nodes.length} nodes`],
      ...(away.length === 0
        ? []
        : ([
            ['away', `waiting for nodes that are down: ${away.join(', ')} (start them, or remove them for good)`],
          ] as const)),
    ] as readonly (readonly [string, string])[],
  };
}

function nameOf({ ID, Description }: ApiNode): string {
  return Description.Hostname ?? ID;
}
