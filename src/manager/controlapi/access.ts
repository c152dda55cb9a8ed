/** Grants and revokes access to the API from other machines. */
import { ClusterError } from '../../lib/errors.ts';
import { newId } from '../../lib/ids.ts';
import { checkFileName } from '../../model/values/names.ts';
import type { Handler } from './context.ts';
import { nameTaken } from './names.ts';

const accessesMax = 1_000;

export const createAccess: Handler<'access.create'> = async ({ store, random, signAccess }, request) => {
  const { name, readOnly, csrPem } = request;
  checkFileName(name);
  const id = newId(random);
  return store.transact((tx) => {
    const cluster = tx.cluster();
    if (cluster === undefined) throw new ClusterError('not_found', 'cluster not found');
    for (const other of tx.list('access')) {
      if (other.name.toLowerCase() === name.toLowerCase()) throw nameTaken('access', name);
    }
    if (tx.count('access') >= accessesMax) {
      throw new ClusterError('failed_precondition', `too many access certificates (${accessesMax}): remove some first`);
    }
    const { certPem, ...known } = signAccess(cluster, { id, csrPem });
    tx.create('access', { id, name, readOnly, ...known });
    return { id, certPem, caPem: known.caPem };
  });
};

export const removeAccess: Handler<'access.remove'> = async ({ store }, request) => {
  await store.transact((tx) => {
    const found = [...tx.list('access')].find(({ id, name }) => id === request.id || name === request.id);
    if (found === undefined) throw new ClusterError('not_found', `access ${request.id} not found`);
    tx.remove('access', found.id);
  });
  return {};
};
