/**
 * Replays the requests of monitoring tools and proxies. Each file in `calls` says where its
 * requests come from. The fields that an answer must have are chosen by hand: a text is a regular
 * expression.
 */
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { type IncomingMessage, request } from 'node:http';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parse } from 'yaml';
import { createClient } from '../../../src/client/index.ts';
import { DevHosts } from '../../e2e/dev.ts';
import { until } from '../../e2e/hosts.ts';

let dev: DevHosts;
let socketPath: string;
let variables: Record<string, string | undefined>;

beforeAll(async () => {
  dev = await DevHosts.up(1);
  const host = dev.hosts[0] ?? expect.fail();
  socketPath = host.socket;
  const $NETWORK = (await host.ok(['network', 'create', 'lan'])).trim();
  await host.ok(
    'service create -d --name web --network lan -p 8097:80 -e A=1 --container-label team=shop nginx'.split(' '),
  );
  const client = createClient({ socketPath });
  const task = await until('a task', async () =>
    (await client.tasks.list()).find(({ Status }) => Status.State === 'running'),
  );
  const $CONTAINER = (await client.containers.list())[0]?.Id;
  client.close();
  variables = { $NETWORK, $CONTAINER, $SERVICE: task.ServiceID, $NODE: task.NodeID, $CIDR: '[\\d.]+/\\d+' };
});
afterAll(() => dev?.down());

const expand = (template: string) => template.replace(/\$[A-Z]+/g, (name) => variables[name] ?? expect.fail(name));

function matcher(value: unknown): unknown {
  if (value === '$NUMBER') return expect.any(Number);
  return typeof value === 'string' ? expect.stringMatching(`^${expand(value)}$`) : value;
}

test.each(['portainer', 'prometheus', 'traefik'])('%s gets the fields that it reads', async (name) => {
  const file = await readFile(new URL(`../calls/${name}.yml`, import.meta.url), 'utf8');
  for (const [call, fields] of Object.entries(parse(file) as Record<string, object | null>)) {
    const [method, path = ''] = expand(call).split(' ');
    const sent = request({ socketPath, method, path: encodeURI(path) }).end();
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    const body = await text(response);
    expect([call, response.statusCode]).toEqual([call, 200]);
    for (const [field, value] of Object.entries(fields ?? {}))
      expect.soft(JSON.parse(body), call).toHaveProperty(field, matcher(value));
  }
});
