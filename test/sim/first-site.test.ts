/** The site of `docs/first-week.md` gets no warning that its owner could not act on. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Scene } from './scene.ts';

const writeCompose = (image: string) => `
services:
  web:
    image: ${image}
    x-routes: [{ host: shop.example.com, port: 80, tls: internal }]
    secrets: [api_key]
    healthcheck: { test: "wget -qO- http://127.0.0.1/", interval: 2s }
    deploy: { replicas: 4 }
  db:
    image: postgres:17-alpine
    environment: { POSTGRES_PASSWORD_FILE: /run/secrets/db_password }
    secrets: [db_password]
    healthcheck: { test: "psql -U postgres -h 127.0.0.1 -c ''", interval: 5s, start_period: 1m }
    volumes: ["data:/var/lib/postgresql/data"]
volumes:
  data:
secrets:
  api_key: { file: api_key.txt }
  db_password: { file: db_password.txt }
`;

const views = [
  'service ls',
  'stack ls',
  'stack ps shop',
  'service ps shop_web',
  'service explain shop_web',
  'service explain shop_db',
  'stack history shop',
  'node ls',
  'volume ls',
  'route ls',
  'info',
];

/** The simulated managers run no agent, so the lists and checks that ask every node miss them. */
const agentless = /node m\d does not answer/;
const expected = /^ADVICE: .*backup/;

test('a site with a database goes live, takes a bad release and is rolled back, and lacks only backups', async () => {
  const scene = await Scene.make();
  const write = (name: string, text: string) => writeFileSync(join(scene.shell.dir, name), text);
  const listWarnings = (output: string) =>
    (output.match(/^(CRITICAL|WARNING|ADVICE|WILL FAIL).*/gim) ?? []).filter((line) => !agentless.test(line));
  const run = async (line: string) => {
    const { code, stdout, stderr } = await scene.shell.run(line);
    return [code, ...listWarnings(stdout + stderr)];
  };
  const deploy = (image: string) => {
    write('compose.yaml', writeCompose(image));
    return run('stack deploy --resolve-image never shop');
  };
  const expectCalm = async () => {
    for (const view of views)
      expect
        .soft(
          listWarnings(await scene.sh(view)).filter((line) => !expected.test(line)),
          view,
        )
        .toEqual([]);
    expect(scene.listProblems().map(({ code }) => code)).toEqual(['no-backups']);
  };
  for (const name of ['api_key', 'db_password']) write(`${name}.txt`, 'first');
  scene.exits.set('shop:bad', 3);

  for (const image of ['shop:1', 'shop:2']) expect(await deploy(image)).toEqual([0]);
  await expectCalm();

  expect(await deploy('shop:bad')).toEqual([1]);
  expect(await run('stack rollback shop')).toEqual([0]);
  expect(scene.view.serviceByName('shop_web').spec.TaskTemplate.ContainerSpec.Image).toBe('shop:2');
  await expectCalm();
});
