/** What the owner of an accepted `restic.env` has to know before an emergency. Pure. */

import { listed } from '../../lib/listed.ts';
import { getOwn } from '../../lib/record.ts';
import { findLinesThatShellsMisread, getStorageKind, type ResticEnv } from './restic-env.ts';

const always = /^RESTIC_(REPOSITORY|PASSWORD|COMPRESSION|PACK_SIZE)$/;
const forHttp = /^(RESTIC_CACERT|(HTTPS?|NO)_PROXY)$/;
/**
 * The variables that restic reads for each kind of storage, according to restic's "Environment
 * Variables" and its libraries. rclone also takes the variables of other kinds.
 */
const readFor: Readonly<Record<string, RegExp>> = {
  azure: /^AZURE_ACCOUNT_(NAME|KEY|SAS)$/,
  b2: /^B2_ACCOUNT_(ID|KEY)$/,
  gs: /^GOOGLE_(PROJECT_ID|APPLICATION_CREDENTIALS|ACCESS_TOKEN)$/,
  rclone: /^((RCLONE|AWS|AZURE|GOOGLE|OS|ST)_\w+|(HTTPS?|NO)_PROXY)$/,
  rest: /^RESTIC_REST_(USERNAME|PASSWORD)$/,
  s3: /^AWS_(ACCESS_KEY(_ID)?|SECRET_(ACCESS_)?KEY|SESSION_TOKEN|(DEFAULT_)?REGION|PROFILE|ROLE_(ARN|SESSION_NAME)|(SHARED_CREDENTIALS|WEB_IDENTITY_TOKEN)_FILE|CONTAINER_\w+)$/,
  swift:
    /^(ST_(AUTH(_VERSION)?|USER|KEY)|OS_(AUTH_(URL|TOKEN)|REGION_NAME|USERNAME|USER_ID|PASSWORD|(TENANT|TRUST)_ID|(TENANT|PROJECT)_NAME|(USER|PROJECT)_DOMAIN_(ID|NAME)|APPLICATION_CREDENTIAL_(ID|NAME|SECRET)|STORAGE_URL|ENDPOINT_TYPE))$/,
};
const namesFile = /^(RESTIC_CACERT|GOOGLE_APPLICATION_CREDENTIALS|RCLONE_CONFIG|\w+_FILE)$/;

/** Returns warnings about a `restic.env`. `text` is the file that `env` was read from. */
export function adviseOnResticEnv(text: string, env: ResticEnv): readonly string[] {
  return [...listHostNeeds(env), ...warnOfUnused(env), ...warnOfWrongValues(env), ...adviseOnShells(text)];
}

/** Lists what a host needs beside the file to open the repository. */
export function listHostNeeds(env: ResticEnv): readonly string[] {
  const files = Object.keys(env).filter((name) => namesFile.test(name) && env[name] && isRead(env, name));
  const needs = [...listProgramsAndKeys(env), ...files.map((name) => `the file that ${name} names`)];
  const keep = `restic.env alone does not open this repository: each manager, and a new host after a loss, also needs ${needs.join(', and ')}. Keep a copy outside the cluster`;
  const azure =
    "the restic of Debian 13 and Ubuntu 24.04 cannot open azure: repositories, also after a loss. There, install restic's own binary from restic.net, or reach the storage with rclone:";
  return [...(needs.length > 0 ? [keep] : []), ...(getStorageKind(env) === 'azure' ? [azure] : [])];
}

function listProgramsAndKeys(env: ResticEnv): readonly string[] {
  const kind = getStorageKind(env);
  if (kind === 'sftp') return ["root's SSH key, with the server in root's known_hosts"];
  if (kind === 'gs' && !env['GOOGLE_APPLICATION_CREDENTIALS'])
    return ["a lasting login: Google's JSON key, named by GOOGLE_APPLICATION_CREDENTIALS"];
  if (kind !== 'rclone') return [];
  const [, remote] = /^rclone:([^:,/]+)[:,]/.exec(env.RESTIC_REPOSITORY) ?? [];
  const hasRemote = remote === undefined || env['RCLONE_CONFIG'] || env[`RCLONE_CONFIG_${remote.toUpperCase()}_TYPE`];
  return ['the program rclone', ...(hasRemote ? [] : ["root's rclone.conf"])];
}

function isRead(env: ResticEnv, name: string): boolean {
  const kind = getStorageKind(env);
  if (always.test(name) || (forHttp.test(name) && !['local', 'sftp', 'rclone'].includes(kind))) return true;
  // A login in the address takes precedence over the variables.
  if (kind === 'rest' && /^rest:\w+:\/\/[^/]*@/.test(env.RESTIC_REPOSITORY)) return false;
  return getOwn(readFor, kind)?.test(name) === true;
}

function warnOfUnused(env: ResticEnv): readonly string[] {
  const names = Object.keys(env).filter((name) => !isRead(env, name));
  const unused = `the distribution's restic does not read ${names.join(', ')} for this repository: check the spelling, or remove what is not needed`;
  const list = 'restic 0.14 gets only the first file of RESTIC_CACERT: put all certificates into one';
  return [...(names.length > 0 ? [unused] : []), ...(env['RESTIC_CACERT']?.includes(',') ? [list] : [])];
}

/**
 * Warns of an invalid compression or pack size. restic ignores such values, except that 0.18 does
 * not start with an invalid compression.
 */
function warnOfWrongValues({ RESTIC_COMPRESSION: mode, RESTIC_PACK_SIZE: size }: ResticEnv): readonly string[] {
  const rules = [
    ...(mode && !['auto', 'off', 'max'].includes(mode) ? ['RESTIC_COMPRESSION to auto, off or max'] : []),
    ...(size && !/^\d+$/.test(size) ? ['RESTIC_PACK_SIZE to a number of MiB'] : []),
  ];
  return rules.map((rule) => `set ${rule}: its value may have no effect, or keep another restic from restoring`);
}

function adviseOnShells(text: string): readonly string[] {
  const lines = findLinesThatShellsMisread(text).map(String);
  const why = [
    ...(text.includes('\r') ? ['its lines end with CR or CRLF: save it with LF'] : []),
    ...(lines.length > 0
      ? [`line ${listed(lines)} has a byte order mark, an unusual space or braces: remove them, or quote the value`]
      : []),
  ];
  return why.map(
    (one) => `a shell reads restic.env otherwise than tscluster, which matters for restic by hand; ${one}`,
  );
}
