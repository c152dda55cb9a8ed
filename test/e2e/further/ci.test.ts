/** A script deploys a good release and a bad one from a registry, and gets the output of docs/deploying.md. */
import { writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { buildImage, busyboxFiles, pushImage } from '../../fixtures/images.ts';
import { missingLines } from '../../support/markdown.ts';
import { beCalm, formCluster, running } from '../cluster.ts';
import { blocksIn } from '../guide.ts';
import { execute, Hosts, tscluster } from '../hosts.ts';

const file = `services:
  web:
    image: \${IMAGE:?}
    healthcheck: { test: "wget -qO- http://127.0.0.1/", interval: 1s }
    deploy:
      replicas: 2
      update_config: { order: start-first, failure_action: rollback }
`;
const script = `set -e
tscluster stack diff --prune -c shop.yml shop || [ $? = 1 ]
tscluster stack deploy --prune --detach=false -c shop.yml shop
`;
const goodEnd = 'shop_web: verify: Service shop_web converged';

test('the job passes with a good release, and fails with a bad one, whose output it shows, as a mistyped image does', async () => {
  const hosts = await Hosts.up({ prefix: 'pla', network: '10.202.10', count: 1 });
  onTestFinished(() => hosts.down());
  const host = hosts.host(1);
  const registry = await hosts.startRegistry();
  hosts.mirrors = [registry];
  const release = (tag: string, script: string) =>
    pushImage(
      registry,
      `library/shop:${tag}`,
      buildImage({ files: busyboxFiles(), config: { Cmd: ['sh', '-c', script] } }),
    );
  await release('good', 'echo hello > /index.html; exec httpd -f -h /');
  await release('bad', 'echo FATAL: DATABASE_URL is not set; exit 3');
  await host.start(['--insecure-registry', new URL(registry).host]);
  await formCluster(hosts, 1);
  await host.ok(beCalm);
  const badEnd = blocksIn('docs/deploying.md', 'Waiting for the result')[0].text.replace('shop:1', 'shop:good');
  await writeFile(join(hosts.dir, 'shop.yml'), file);
  const env = { PATH: `${dirname(tscluster)}:${process.env['PATH']}`, TSCLUSTER_HOST: `unix://${host.socket}` };
  const job = (IMAGE: string) => execute('sh', ['-c', `cd ${hosts.dir}\n${script}`], { env: { ...env, IMAGE } });

  const typo = host.cli(['service', 'create', '--exclusive', '--name', 'typo', `${new URL(registry).host}/ngnix`]);
  const good = await job('shop:good');
  expect([good.code, missingLines(goodEnd, good.stderr)], good.stderr).toEqual([0, []]);
  const ids = async () => (await running(host, 'shop_web')).map(({ id }) => id);
  const before = await ids();
  const bad = await job('shop:bad');
  expect([bad.code, missingLines(badEnd, bad.stderr)], bad.stderr).toEqual([1, []]);
  expect(bad.stdout).toMatch(/image: shop:good@\S+ -> shop:bad@/);
  expect(await job('shop:good')).toMatchObject({ code: 0, stdout: expect.stringContaining('shop_web: unchanged') });
  expect(await ids()).toEqual(before);
  expect((await job('')).code).toBe(1);
  expect(await typo).toMatchObject({ code: 1, stderr: expect.stringContaining('ngnix:latest is missing or denied') });
});
