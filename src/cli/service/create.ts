import type { Command } from 'commander';
import { parseRoute } from '../../model/routes/route.ts';
import { ownLabels } from '../../model/services/labels.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import { withLeftVolumes } from '../../model/volumes/kept.ts';
import { parsePublish } from '../../stack/ports.ts';
import type { Context } from '../context.ts';
import { collect, collectAs, collectLabel } from '../options.ts';
import { printWarnings } from '../output/warnings.ts';
import { announceRoutes } from '../route/announce.ts';
import { showForecast } from './forecast.ts';
import { type CreateFlags, createSpec } from './spec/create-spec.ts';
import { readEnvFiles } from './spec/env-file.ts';
import { addCommonFlags } from './spec/flags.ts';
import { arrangeFlags } from './spec/help.ts';
import { warnOfNameServers } from './spec/name-servers.ts';
import { parseMount } from './spec/parse-mount.ts';
import {
  parseDnsServer,
  parseFileReference,
  parseGenericResource,
  parseHost,
  parseNetwork,
  parsePreference,
  parseSecretReference,
  parseUlimit,
} from './spec/parse-values.ts';
import { resolveConfigs, resolveNetworks, resolveSecrets } from './spec/references.ts';
import { findLogin } from './spec/registry-auth.ts';
import { resolveImage } from './spec/resolve-image.ts';
import { waitForServices } from './wait/progress.ts';

export function define(command: Command, ctx: Context): void {
  addCommonFlags(command);
  command
    .usage('[OPTIONS] IMAGE [COMMAND] [ARG...]')
    .argument('<image>')
    .argument('[command...]')
    .option('--config <config>', 'Specify configurations to expose to the service', collectAs(parseFileReference))
    .option('--constraint <constraint>', 'Placement constraints', collect)
    .option('--container-label <label>', 'Container labels', collectLabel)
    .option('--dns <address>', 'Set custom DNS servers', collectAs(parseDnsServer))
    .option('--dns-option <option>', 'Set DNS options', collect)
    .option('--dns-search <domain>', 'Set custom DNS search domains', collect)
    .option('-e, --env <variable>', 'Set environment variables', collect)
    .option('--env-file <file>', 'Read in a file of environment variables', collect)
    .option('--generic-resource <resource>', 'User defined resources', collectAs(parseGenericResource))
    .option('--group <group>', 'Set one or more supplementary user groups for the container', collect)
    .option('--host <host>', 'Set one or more custom host-to-IP mappings (host:ip)', collectAs(parseHost))
    .option('-l, --label <label>', 'Service labels', collectLabel)
    .option('--leave-volume <name>', 'Start without this volume of a removed service, although it has files', collect)
    .option('--mode <mode>', 'Service mode ("replicated", "global", "replicated-job", "global-job")')
    .option('--mount <mount>', 'Attach a filesystem mount to the service', collectAs(parseMount))
    .option('--name <name>', 'Service name')
    .option('--network <network>', 'Network attachments', collectAs(parseNetwork))
    .option('--placement-pref <preference>', 'Add a placement preference', collectAs(parsePreference))
    .option('-p, --publish <port>', 'Publish a port as a node port', collectAs(parsePublish))
    .option('--route <route>', ownLabels.routes.help, collectAs(parseRoute))
    .option(
      '--secret <secret>',
      'Specify secrets to expose to the service (source=NAME,env=VARIABLE also sets a variable)',
      collectAs(parseSecretReference),
    )
    .option('--sysctl <option>', 'Sysctl options', collect)
    .option('--ulimit <limit>', 'Ulimit options', collectAs(parseUlimit))
    .action((image: string, args: string[], flags: CreateFlags) => createService(ctx, { image, args, flags }));
  arrangeFlags(command);
}

async function createService(
  ctx: Context,
  given: { image: string; args: string[]; flags: CreateFlags },
): Promise<void> {
  const { flags } = given;
  const envFileLines = await readEnvFiles(ctx, flags.envFile ?? []);
  const login = flags.withRegistryAuth === true ? await findLogin(ctx, given.image) : undefined;
  const made = createSpec({ ...given, envFileLines, environment: ctx.env });
  const left = [...ownLabels.leaveVolume.read(made.Labels), ...(flags.leaveVolume ?? [])];
  const written = await withReferences(ctx, flags.leaveVolume ? withLeftVolumes(made, left) : made, flags);
  const client = await ctx.client();
  const { spec, auth } = await resolveImage(ctx, written, { login, hasImage: true, mayAsk: flags.resolveImage });
  await warnOfNameServers(ctx, spec, flags.dns);
  if (flags.dryRun === true) return showForecast(ctx, await client.services.dryRun(spec));
  const { ID, Warnings } = await client.services.create(spec, auth);
  printWarnings(ctx, { Warnings });
  ctx.stdout.write(`${ID}\n`);
  if (flags.detach !== true)
    await announceRoutes(ctx, [{ ...spec, Name: ID }], flags, () =>
      waitForServices(ctx, [{ ref: ID, isNew: true }], flags),
    );
}

async function withReferences(ctx: Context, spec: ServiceSpec, flags: CreateFlags): Promise<ServiceSpec> {
  const client = await ctx.client();
  const { TaskTemplate: task } = spec;
  const [networks, secrets, configs] = [
    await resolveNetworks(client, task.Networks ?? []),
    await resolveSecrets(client, flags.secret ?? []),
    await resolveConfigs(client, flags.config ?? []),
  ];
  return {
    ...spec,
    TaskTemplate: {
      ...task,
      ContainerSpec: {
        ...task.ContainerSpec,
        ...(secrets.length > 0 ? { Secrets: secrets } : {}),
        ...(configs.length > 0 ? { Configs: configs } : {}),
      },
      ...(networks.length > 0 ? { Networks: networks } : {}),
    },
  };
}
