import { once } from 'node:events';
import { get } from 'node:http';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { DevHosts } from '../e2e/dev.ts';

test('tscluster dev serves routes as plain HTTP', async () => {
  const dev = await DevHosts.up(1);
  onTestFinished(() => dev.down('SIGKILL'));
  const [node] = dev.hosts;
  const port = /web\.localhost:(\d+)\//.exec(dev.introduction)?.[1];
  const ask = async (name: string, path = '/', auth?: string) => {
    const headers = { host: `${name}.localhost:${port}` };
    const [response] = await once(get({ host: '127.0.0.1', port, path, headers, auth }), 'response');
    const title = /<h1>(\S+)/.exec(await text(response))?.[1];
    return title ?? response.headers.location ?? response.statusCode;
  };
  const create = (flags: string) => node.ok(['service', 'create', '-d', ...flags.split(' '), 'nginx']);
  await node.ok(['secret', 'create', 'staff', '-'], 'me:pw');
  await create('--name web --replicas 2 --route web.localhost:80 --route host=www.localhost,redirect=web.localhost');
  await create('--name none --replicas 0 --route *.none.localhost:80');
  await create('--name api --route web.localhost/api:80,strip=true,auth=staff');

  await expect.poll(() => ask('web', '/api/x?y', 'me:pw')).toBe('api.1');
  expect(await node.ok(['service', 'logs', 'api'])).toContain('GET /x?y');
  await expect.poll(async () => [await ask('web', '/apiary'), await ask('WEB')].toSorted()).toEqual(['web.1', 'web.2']);
  expect(await ask('www', '/a?b')).toBe(`http://web.localhost:${port}/a?b`);
  expect([await ask('web', '/api'), await ask('other'), await ask('a.none')]).toEqual([401, 404, 503]);
});
