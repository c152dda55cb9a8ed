/**
 * Registry credentials of services, as Docker's clients send them (header `X-Registry-Auth`: base64
 * of a JSON document). They are not part of the spec: clients cannot read them back, and new ones
 * replace no task. Pure.
 */
import { type ClusterError, invalid } from '../../lib/errors.ts';
import type { Service } from '../objects.ts';
import { parseImageReference } from '../values/image-reference.ts';

export interface RegistryCredentials {
  readonly username?: string;
  readonly password?: string;
  /** A refresh token, as `docker login` stores for some registries. */
  readonly identityToken?: string;
  /** A ready bearer token. */
  readonly registryToken?: string;
}

/** Identity tokens of cloud registries have a few thousand characters. */
const headerLengthMax = 12 * 1024;

/**
 * Parses the header `X-Registry-Auth`. Returns undefined for `{}`, which clients send without
 * credentials. Errors never quote the header.
 */
export function parseRegistryAuth(header: string): RegistryCredentials | undefined {
  if (header === '') return undefined;
  if (header.length > headerLengthMax) throw malformed('too long');
  return credentialsIn(readJson(header));
}

/**
 * Reads credentials from the header's document, or from an entry of Docker's `config.json`, which
 * has the same form.
 */
export function credentialsIn(given: object): RegistryCredentials | undefined {
  const text = (key: string): string => {
    const value = Object.entries(given).find(([name]) => name.toLowerCase() === key)?.[1];
    return typeof value === 'string' ? value : '';
  };
  const [user = '', ...rest] = Buffer.from(text('auth'), 'base64').toString('utf8').split(':');
  const found = {
    username: text('username') || user,
    password: text('password') || rest.join(':'),
    identityToken: text('identitytoken'),
    registryToken: text('registrytoken'),
  };
  const filled = Object.entries(found).filter(([, value]) => value !== '');
  return filled.length === 0 ? undefined : Object.fromEntries(filled);
}

/**
 * Converts a `docker login` server address, e.g. `https://index.docker.io/v1/`, to the registry
 * host used in image names.
 */
export function registryOfAddress(address: string): string {
  const [host = ''] = address.replace(/^https?:\/\//, '').split('/');
  return host === '' || host === 'index.docker.io' ? 'docker.io' : host;
}

function readJson(header: string): object {
  let value: unknown;
  try {
    value = JSON.parse(Buffer.from(header, 'base64').toString('utf8'));
  } catch {
    throw malformed('no base64 of JSON');
  }
  if (typeof value !== 'object' || value === null) throw malformed('no JSON object');
  return value;
}

function malformed(why: string): ClusterError {
  return invalid(`invalid X-Registry-Auth header: ${why}`);
}

type WithAuth = Pick<Service, 'spec' | 'previousSpec' | 'registryAuth' | 'previousRegistryAuth'>;

/**
 * Returns the service's credentials for the registry of `image`. Credentials are valid for the
 * registry of the image that they came with, and are sent to no other registry.
 */
export function registryAuthFor(service: WithAuth, image: string): string | undefined {
  if (image === service.spec.TaskTemplate.ContainerSpec.Image) return service.registryAuth;
  const registry = registryOf(image);
  if (registry === registryOf(service.spec.TaskTemplate.ContainerSpec.Image)) return service.registryAuth;
  const previous = service.previousSpec?.TaskTemplate.ContainerSpec.Image;
  return previous !== undefined && registry === registryOf(previous) ? service.previousRegistryAuth : undefined;
}

/** Returns the registry of an image, or '' for text that is no image reference. */
export function registryOf(image: string): string {
  try {
    return parseImageReference(image).registry;
  } catch {
    return '';
  }
}
