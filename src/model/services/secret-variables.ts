/**
 * A secret that also sets a variable. The spec has a second reference to the secret, whose target
 * names the variable. A field of our own would be lost when Docker's client updates the service.
 * Pure.
 */

import { findLine } from '../../lib/decode.ts';
import { invalid } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';
import type { ContainerSpec, FileTarget, SecretReference } from '../spec.ts';

/** No file has such a target, so a node that knows no variables refuses the task. */
const targetPrefix = '../env/';

/** Linux starts no program with a longer `NAME=VALUE`. */
const variableBytesMax = 128 * 1024 - 1;

/** Returns the variable that the target stands for, or undefined for a file. */
export function variableOf(file: Pick<FileTarget, 'Name'> | undefined): string | undefined {
  return file?.Name.startsWith(targetPrefix) ? file.Name.slice(targetPrefix.length) : undefined;
}

/** Returns the container's references that set variables, by the variable's name. */
export function listSecretVariables({ Secrets = [] }: Pick<ContainerSpec, 'Secrets'>): Map<string, SecretReference> {
  return new Map(
    Secrets.flatMap((use) => {
      const name = variableOf(use.File);
      return name === undefined ? [] : [[name, use] as const];
    }),
  );
}

/** A secret as a user names it: a file, and perhaps a variable. */
export interface SecretUse extends SecretReference {
  readonly variable?: string | undefined;
}

/**
 * Converts uses to references. Equal references count once, so two variables of a secret share its
 * file.
 */
export function toReferences(uses: readonly SecretUse[]): SecretReference[] {
  const all = uses.flatMap(({ variable, ...use }) => {
    const File = { Name: `${targetPrefix}${variable}`, UID: '0', GID: '0', Mode: 0 };
    return variable === undefined ? [use] : [use, { ...use, File }];
  });
  return [...new Map(all.map((use) => [JSON.stringify(use), use])).values()];
}

/**
 * Gives the variables of `before` to the secrets of `after`, for a command that cannot name them.
 * A variable follows its secret's file, since Swarm's users rotate by a new secret at the same
 * target. If no secret has that target any more, it stays with its own.
 */
export function carryVariables(
  before: Pick<ContainerSpec, 'Secrets'>,
  after: Pick<ContainerSpec, 'Secrets' | 'Env'>,
): SecretReference[] {
  const { Secrets = [], Env = [] } = after;
  const taken = new Set([...Env.map((entry) => entry.split('=')[0]), ...listSecretVariables(after).keys()]);
  const carried = [...listSecretVariables(before)].flatMap(([variable, { SecretName }]) => {
    const isOwn = (use: SecretReference): boolean => use.SecretName === SecretName;
    const targets = (before.Secrets ?? []).filter(isOwn).map(getFilePath);
    const atTargets = Secrets.filter((use) => targets.includes(getFilePath(use)));
    const heir = atTargets.find(isOwn) ?? atTargets[0] ?? Secrets.find(isOwn);
    return heir === undefined || taken.has(variable) ? [] : { ...heir, variable };
  });
  return toReferences(Secrets.flatMap((use) => [use, ...carried.filter(({ File }) => File === use.File)]));
}

/** Carries only the variables of the secrets that an update removes: it can name the others. */
export function carryRotated(
  { Secrets = [] }: Pick<ContainerSpec, 'Secrets'>,
  after: Pick<ContainerSpec, 'Secrets' | 'Env'>,
): SecretReference[] {
  const staying = new Set(after.Secrets?.map(({ SecretName }) => SecretName));
  return carryVariables({ Secrets: Secrets.filter(({ SecretName }) => !staying.has(SecretName)) }, after);
}

function getFilePath({ File, SecretName }: SecretReference): string {
  const name = File?.Name || SecretName;
  return name.startsWith('/') ? name : `/run/secrets/${name}`;
}

/** Checks that each variable has a valid name and one source. Errors: `invalid`. */
export function checkSecretVariables({ Secrets = [], Env = [] }: Pick<ContainerSpec, 'Secrets' | 'Env'>): void {
  const sources = new Map<string, string>();
  for (const { File, SecretName } of Secrets) {
    const name = variableOf(File);
    if (name === undefined) continue;
    if (!/^[A-Za-z_][\w.-]*$/.test(name))
      throw invalid(`secret ${SecretName} cannot set ${quote(name)}: give a variable's name, such as DATABASE_URL`);
    if (sources.has(name))
      throw invalid(`the secrets ${sources.get(name)} and ${SecretName} both set ${name}: let only one set it`);
    if (Env.some((entry) => entry === name || entry.startsWith(`${name}=`)))
      throw invalid(
        `secret ${SecretName} sets ${name}, and so does the service's environment: remove ${name} from "environment" and the env files, or with --env-rm`,
      );
    sources.set(name, SecretName);
  }
}

/**
 * Returns `NAME=VALUE` for a secret's content in base64. A value of one line loses the newline that
 * an editor adds. One of several lines keeps it, since OpenSSH reads no key without it. Errors:
 * `invalid`, which never quotes the content.
 */
export function toVariable(name: string, secret: string, data: string): string {
  const refusal = (fault: string): Error =>
    invalid(`secret ${secret} cannot set the variable ${name}, because ${fault}, or let the program read its file`);
  const bytes = Buffer.from(data, 'base64');
  if (bytes.includes(0))
    throw refusal(`it has a null byte in line ${findLine(String(bytes), /\0/)}: save it as UTF-8 text`);
  let value: string;
  try {
    value = new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch {
    throw refusal(`it is not UTF-8 in line ${findLine(String(bytes), /\ufffd/)}: save it as UTF-8 text`);
  }
  const variable = `${name}=${/\n[^\r\n]/.test(value) ? value : value.replace(/\r?\n$/, '')}`;
  if (Buffer.byteLength(variable) <= variableBytesMax) return variable;
  throw refusal(`Linux allows ${variableBytesMax} bytes for the name and the value: shorten it`);
}
