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
  await node.ok(['secret', 'create', 'staff', '-'], 'you:other\nme:pw');
  await node.ok(['config', 'create', 'sorry', '-'], '<h1>Sorry </h1>');
  await create('--name web --replicas 2 --route web.localhost:80 --route host=www.localhost,redirect=web.localhost');
  await create(
    '--name moved --replicas 0 --route host=web.localhost,path=/blog,redirect=/news --route host=chat.localhost,redirect=https://chat.test/join?a=1',
  );
  await create(
    '--name none --replicas 0 --route *.none.localhost:80 --route closed.localhost:80,error_page=sorry,rate=1/m',
  );
  await create(
    '--name office --replicas 0 --route in.localhost:80,allow=127.0.0.1 --route out.localhost:80,allow=192.0.2.1 --route out.localhost/public:80,allow=0.0.0.0/0,allow=::/0 --route in.localhost/admin:80,allow=192.0.2.1',
  );
  await create('--name api --route web.localhost/api:80,strip=true,auth=staff');

  await expect.poll(() => ask('web', '/api/x?y', 'me:pw')).toBe('api.1');
  expect(await node.ok(['service', 'logs', 'api'])).toContain('GET /x?y');
  await expect.poll(async () => [await ask('web', '/apiary'), await ask('WEB')].toSorted()).toEqual(['web.1', 'web.2']);
  expect(await ask('www', '/a?b')).toBe(`http://web.localhost:${port}/a?b`);
  expect(await ask('web', '/blog/a?b')).toBe(`http://web.localhost:${port}/news/a?b`);
  expect(await ask('chat', '/a?b')).toBe('https://chat.test/join?a=1');
  expect([await ask('web', '/api'), await ask('other'), await ask('a.none')]).toEqual([401, 404, 503]);
  expect(await ask('closed')).toBe('Sorry');
  // A new minute may begin between two requests.
  expect([await ask('closed'), await ask('closed')]).toContain(429);
  expect([await ask('in'), await ask('out')]).toEqual([503, 403]);
  expect([await ask('web', '/API/x'), await ask('web', '/API/x', 'me:pw')]).toEqual([401, 'api.1']);
  expect([await ask('in', '/Admin'), await ask('out', '/public'), await ask('out', '/PUBLIC/')]).toEqual([
    403, 503, 403,
  ]);
  expect(await node.ok(['route', 'ls'])).toMatch(
    new RegExp(`http://www.localhost:${port} +web +open +web.localhost +3xx=1\\b`),
  );

  const deploy = (route: string) =>
    node.cli(
      ['stack', 'deploy', '-d', '-c', '-', 'shop'],
      `services:\n  web:\n    image: nginx\n    x-routes:\n      - ${route}\n`,
    );
  expect((await deploy('shop.localhost:80')).stdout).toContain(`shop_web: http://shop.localhost:${port}\n`);
  await expect.poll(() => ask('shop')).toBe('shop_web.1');
  // This cluster has the default CA, and never calls it.
  for (const host of ['shop', 'a.internal', 'a.local', 'a.test'])
    expect((await deploy(`${host}:80`)).stderr).toContain(
      `:5: services.web.x-routes.0: route ${host}: Let's Encrypt signs only public names`,
    );
});
