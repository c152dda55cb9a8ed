/** Good releases of one task that is its node's only user of all that tasks can share. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { startRclone } from '../../contract/rclone.ts';
import { buildImage, busyboxFiles, pushImage } from '../../fixtures/images.ts';
import { lacks } from '../../support/ability.ts';
import { isAll } from '../../support/tier.ts';
import { beCalm, formCluster, page, taskTable } from '../cluster.ts';
import { Hosts } from '../hosts.ts';

/**
 * These updates come before the service joins its network. Until then, the node removes an old task
 * while the new one arrives. A task that had an address goes during a later update.
 */
const early = 4;
const updates = early + (isAll ? 200 : 6);
const script = [
  'test -S /api.sock',
  'touch /cache/file',
  'echo $RELEASE >>/local/starts',
  'echo $RELEASE $(cat /run/secrets/key /settings /mounted/file /plugged/sub/file) | tee /tmp/index.html',
  'exec httpd -f -h /tmp',
].join(' && ');

describe.skipIf(lacks('rclone', 'fusermount'))('a service with secrets, mounts, a network and a route', () => {
  let hosts: Hosts;
  let stopPlugin: () => Promise<void>;
  const ok = (line: string) => hosts.host(1).ok(line.split(' '));

  function push(release: number) {
    const config = { Cmd: ['sh', '-c', script], Env: [`RELEASE=${release}`] };
    return pushImage(hosts.mirrors[0], `library/app:${release}`, buildImage({ files: busyboxFiles(), config }));
  }

  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'tsmu', network: '10.202.93', count: 1 });
    hosts.mirrors = [await hosts.startRegistry()];
    for (const release of [0, 1]) await push(release);
    const [host, far] = [hosts.host(1), join(hosts.dir, 'far')];
    mkdirSync(join(far, 'sub'), { recursive: true });
    writeFileSync(join(far, 'sub/file'), 'far\n');
    stopPlugin = await startRclone(hosts.dir, '/run/docker/plugins/tsmu.sock');
    await formCluster(hosts, 1);
    await host.ok([...beCalm, '--task-history-limit', '0']);
    await host.ok(['secret', 'create', 'key', '-'], 'secret\n');
    await host.ok(['config', 'create', 'settings', '-'], 'config\n');
    await ok('network create -d overlay back');
    const flags = [
      '--name web --stop-grace-period 0s --update-monitor 100ms --secret key --config settings',
      '-p 8080:80 --route site.test:80,tls=internal --limit-memory 64m',
      `--mount src=local,dst=/local --mount dst=/cache --mount type=bind,src=${host.socket},dst=/api.sock`,
      `--mount src=mounted,dst=/mounted,volume-subpath=sub,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=${far}`,
      `--mount src=plugged,dst=/plugged,volume-driver=tsmu,volume-opt=remote=${far}`,
    ];
    await ok(`service create ${flags.join(' ')} app:0`);
  });

  afterAll(async () => {
    await hosts?.host(1).cli(['leave', '--force']); // unmounts the volumes
    await stopPlugin?.();
    await hosts?.down();
  });

  test(`takes ${updates} updates, each with one start`, async () => {
    const host = hosts.host(1);
    for (let release = 1; release <= updates; release++) {
      const order = release % 3 === 0 ? 'start-first' : 'stop-first';
      const change = `--image app:${release} --update-order ${order}${release === early + 1 ? ' --network-add back' : ''}`;
      await Promise.all([ok(`service update ${change} web`), ok('image prune -f'), push(release + 1)]);
      const wanted = `${release} secret config far far\n`;
      await expect.poll(() => page(host.address, 8080)).toBe(wanted);
      await expect.poll(() => ok('service logs --raw web')).toContain(wanted);
      expect((await taskTable(host, 'web')).filter(({ state }) => /^(Failed|Rejected)/.test(state))).toEqual([]);
    }
    const starts = (await ok('exec web.1 cat /local/starts')).trim().split('\n');
    expect(starts).toEqual(Array.from({ length: updates + 1 }, (_, release) => String(release)));
    const log = readFileSync(join(host.dir, 'daemon.log'), 'utf8');
    expect(log).toContain('removed an image');
    expect(log.match(/.*(ENOENT|EBUSY|freeing ).*/g)).toBeNull();
  });
});
