/** The operator's commands on access from other machines. */
import { noStacks } from '../../../src/model/access.ts';
import { createRequest, generateKey } from '../../../src/pki/certificate.ts';
import type { Terminal } from './terminal.ts';

/** Grants an access, or ends the one that is there. A limited one first turns to others' services. */
export async function changeAccess(terminal: Terminal): Promise<unknown> {
  const [access] = terminal.view?.list('access') ?? [];
  if (access === undefined) {
    const request = { name: 'ci', readOnly: false, csrPem: createRequest(generateKey()) };
    if (terminal.oneIn(3)) return terminal.call('grant an access', 'access.create', request);
    return terminal.call('grant an access', 'access.createLimited', {
      ...request,
      limit: { stacks: ['ci'], grants: [] },
    });
  }
  const { id, limit } = access;
  const service = terminal.pick([...(terminal.view?.list('service') ?? [])]);
  if (limit !== undefined && service !== undefined) {
    await terminal.call('widen an access', 'access.update', {
      id,
      add: { stacks: ['pr-*'], grants: [] },
      remove: noStacks,
    });
    const request = { id: service.id, version: service.meta.version, spec: service.spec, verb: 'stop', of: 'service' };
    const method = terminal.pick(['service.update', 'service.act', 'service.remove']);
    const outcome = await terminal.run('exceed an access', (backend) =>
      backend.call(method, { ...request, limitedTo: id }),
    );
    if (outcome === 'done') terminal.world.fail(`a limited access got ${method} of ${service.spec.Name}`);
  }
  return terminal.call('end an access', 'access.remove', { id });
}
