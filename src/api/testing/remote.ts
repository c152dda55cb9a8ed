/** A {@link TestApi} that also listens for clients with certificates, on this machine. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { silentLog } from '../../lib/log.ts';
import { apiIdentity } from '../../node/daemon/api-identity.ts';
import { createRequest, generateKey, issueNodeCertificate } from '../../pki/certificate.ts';
import { createAuthority } from '../../pki/root.ts';
import type { TlsIdentity } from '../../rpc/credentials.ts';
import { RemoteListener } from '../access/listener.ts';
import { createLimitedApi } from '../index.ts';
import { selfId, TestApi } from './fake-node.ts';

export class World {
  readonly api: TestApi;
  readonly root = createAuthority(Date.now());
  readonly listener: RemoteListener;
  readonly agents = new Map<string, Agent>();
  port = 0;
  names: () => readonly string[] = () => ['127.0.0.1'];

  constructor(api: TestApi) {
    this.api = api;
    const { node, app } = api;
    const identity = apiIdentity({ node, clock: node.clock, names: () => this.names() });
    const createLimited = (id: string) =>
      createLimitedApi({ node, clock: node.clock, log: silentLog, version: '0.1.0' }, id);
    this.listener = new RemoteListener({ app, createLimited, node, clock: node.clock, identity });
  }

  static async make(): Promise<World> {
    const api = await TestApi.make(Date.now());
    const world = new World(api);
    await api.node.store.transact((tx) => {
      const cluster = tx.cluster() ?? assert.fail();
      tx.update('cluster', { ...cluster, rootCa: { ...cluster.rootCa, ...world.root } });
    });
    await api.app.ready();
    world.port = await world.listener.listen('127.0.0.1', 0);
    return world;
  }

  /** Creates an access, as `tscluster access create` does. */
  async give(Name: string, ReadOnly: boolean, limit?: object): Promise<TlsIdentity> {
    const keyPem = generateKey();
    const body = { ...limit, Name, ReadOnly, SigningRequest: createRequest(keyPem) };
    const answer = await this.api.post(`/tscluster/access/create${limit ? '-limited' : ''}`, body);
    assert.deepEqual([answer.status, answer.body['Hosts']], [201, ['tcp://10.0.0.1:2376']], String(answer.raw));
    return { caPem: String(answer.body['CA']), certPem: String(answer.body['Certificate']), keyPem };
  }

  node(role: 'worker' | 'manager', authority = this.root): TlsIdentity {
    const keyPem = generateKey();
    const common = { csrPem: createRequest(keyPem), clusterId: 'cluster', nodeId: selfId, now: Date.now() };
    const certPem = issueNodeCertificate(authority, { ...common, role, lifeMs: 3600_000 });
    return { caPem: this.root.certPem, certPem, keyPem };
  }

  /** Sends a request, and resolves with the head of the answer. */
  async open(who: Partial<TlsIdentity>, route: string, payload?: object): Promise<IncomingMessage> {
    const [method = '', path = ''] = route.split(' ');
    const key = who.certPem ?? '';
    const options = { ca: who.caPem ?? this.root.certPem, cert: who.certPem, key: who.keyPem, keepAlive: true };
    const agent = this.agents.get(key) ?? new Agent(options);
    this.agents.set(key, agent);
    const asked = request({ host: '127.0.0.1', port: this.port, method, path, agent });
    asked.end(payload === undefined ? undefined : JSON.stringify(payload));
    const [answer] = (await once(asked, 'response')) as [IncomingMessage];
    return answer;
  }

  async ask(who: Partial<TlsIdentity>, route: string, payload?: object): Promise<{ status: number; text: string }> {
    const answer = await this.open(who, route, payload);
    const chunks: Buffer[] = [];
    for await (const chunk of answer) chunks.push(chunk as Buffer);
    return { status: answer.statusCode ?? 0, text: Buffer.concat(chunks).toString() };
  }

  async close(): Promise<void> {
    this.listener.close();
    for (const agent of this.agents.values()) agent.destroy();
    await this.api.app.close();
  }
}
