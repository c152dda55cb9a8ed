/**
 * Secrets and configs. Only their labels can change, and they cannot be removed while a service
 * uses them.
 */
import { ClusterError, invalid, unsupported } from '../../lib/errors.ts';
import { newId } from '../../lib/ids.ts';
import { sameSpec } from '../../model/equal.ts';
import { lookup } from '../../model/lookup.ts';
import type { Service } from '../../model/objects.ts';
import type { ConfigSpec, SecretSpec } from '../../model/spec.ts';
import { checkFileName } from '../../model/values/names.ts';
import { checkTemplate } from '../../model/values/template.ts';
import { checkVersion, type Handler } from './context.ts';
import { nameTaken } from './names.ts';

const secretBytesLimit = 512_000;
const configBytesLimit = 1_024_000;

export const createSecret: Handler<'secret.create'> = async ({ store, random }, { spec, id = newId(random) }) => {
  checkFileName(spec.Name);
  if (spec.Driver !== undefined) throw unsupported('secret drivers are');
  checkData('secret', spec.Data, secretBytesLimit);
  const templating = checkTemplating('secret', spec);
  await store.transact((tx) => {
    if (tx.secretByName(spec.Name) !== undefined) throw nameTaken('secret', spec.Name);
    tx.create('secret', { id, spec: { Name: spec.Name, Labels: spec.Labels ?? {}, Data: spec.Data, ...templating } });
  });
  return { id };
};

export const createConfig: Handler<'config.create'> = async ({ store, random }, { spec, id = newId(random) }) => {
  checkFileName(spec.Name);
  checkData('config', spec.Data, configBytesLimit);
  const templating = checkTemplating('config', spec);
  await store.transact((tx) => {
    if (tx.configByName(spec.Name) !== undefined) throw nameTaken('config', spec.Name);
    tx.create('config', { id, spec: { Name: spec.Name, Labels: spec.Labels ?? {}, Data: spec.Data, ...templating } });
  });
  return { id };
};

export const updateSecret: Handler<'secret.update'> = async ({ store }, request) => {
  await store.transact((tx) => {
    const secret = lookup(tx, 'secret', request.id);
    checkVersion(secret, request.version);
    checkLabelsOnly(secret.spec, request.spec);
    tx.update('secret', { id: secret.id, spec: { ...secret.spec, Labels: request.spec.Labels ?? {} } });
  });
  return {};
};

export const updateConfig: Handler<'config.update'> = async ({ store }, request) => {
  await store.transact((tx) => {
    const config = lookup(tx, 'config', request.id);
    checkVersion(config, request.version);
    checkLabelsOnly(config.spec, request.spec);
    tx.update('config', { id: config.id, spec: { ...config.spec, Labels: request.spec.Labels ?? {} } });
  });
  return {};
};

export const removeSecret: Handler<'secret.remove'> = async ({ store }, request) => {
  await store.transact((tx) => {
    const secret = lookup(tx, 'secret', request.id);
    checkUnused('secret', secret.spec.Name, tx.servicesUsingSecret(secret.id));
    tx.remove('secret', secret.id);
  });
  return {};
};

export const removeConfig: Handler<'config.remove'> = async ({ store }, request) => {
  await store.transact((tx) => {
    const config = lookup(tx, 'config', request.id);
    checkUnused('config', config.spec.Name, tx.servicesUsingConfig(config.id));
    tx.remove('config', config.id);
  });
  return {};
};

/** Refuses a template that no node can expand. */
function checkTemplating(kind: string, { Templating: driver, Data: data }: SecretSpec | ConfigSpec) {
  if (!driver?.Name) return {};
  if (driver.Name !== 'golang') throw unsupported(`template driver "${driver.Name}" is`);
  checkTemplate(Buffer.from(data, 'base64').toString('utf8'), kind, true);
  return { Templating: driver };
}

function checkData(kind: string, data: string, limit: number): void {
  const bytes = Buffer.from(data ?? '', 'base64').length;
  if (bytes === 0 || bytes >= limit) {
    throw invalid(`${kind} data must be larger than 0 and less than ${limit} bytes`);
  }
}

/**
 * Clients send the whole spec. Absent data means unchanged, because clients cannot read secrets.
 */
function checkLabelsOnly(stored: SecretSpec | ConfigSpec, given: SecretSpec | ConfigSpec): void {
  const { Labels: _, Data: storedData, ...storedRest } = stored;
  const { Labels: __, Data: givenData, ...givenRest } = given;
  const sameData = !givenData || Buffer.from(givenData, 'base64').equals(Buffer.from(storedData, 'base64'));
  if (!sameData || !sameSpec(storedRest, givenRest)) throw invalid('only updates to Labels are allowed');
}

function checkUnused(kind: string, name: string, users: Iterable<Service>): void {
  const names = [...users].map((service) => service.spec.Name);
  if (names.length === 0) return;
  const services = `${names.length > 1 ? 'services' : 'service'}: ${names.join(', ')}`;
  throw new ClusterError('failed_precondition', `${kind} '${name}' is in use by the following ${services}`);
}
