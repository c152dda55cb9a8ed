/** `GUESTS=arm64 npm run test:hosts`: the arm64 package in an emulated guest without systemd, beside an amd64 manager. */
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { version } from '../../src/lib/installation.ts';
import { must } from '../e2e/hosts.ts';
import { buildImage, busyboxFiles, pushImage } from '../fixtures/images.ts';
import { create, inside } from './checks.ts';
import { arm64Dir, runDir } from './files.ts';
import { eventually, Guest } from './guest.ts';
import { foundAlone } from './guide.ts';
import { lab, outside, registry } from './lab.ts';

const { address, index } = lab.host(5);

/** The guest's process 1. dpkg does not know of the packages that are only unpacked there. */
const bootScript = (joinArgs: string) => `export PATH=/usr/sbin:/usr/bin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t cgroup2 cgroup /sys/fs/cgroup
mount -t tmpfs run /run
mount --mkdir -t tmpfs shm /dev/shm
hostname arm
ip link set lo up
ip link set eth0 up
ip address add ${address}/24 dev eth0
ip route add default via ${lab.outside}
echo nameserver ${lab.outside} >/etc/resolv.conf
modprobe overlay
containerd --log-level warn &
busybox wget -qO /tmp/tscluster.deb http://${outside.address}/arm64
dpkg --force-depends --install /tmp/tscluster.deb
until ctr version; do sleep 5; done
tscluster daemon --registry-mirror ${registry} &
until [ -S /run/tscluster/tscluster.sock ]; do sleep 5; done
until tscluster join ${joinArgs}; do sleep 5; done
wait
`;

function boot(script: string) {
  const scriptDisk = join(lab.dir, 'arm64-boot');
  writeFileSync(scriptDisk, script.padEnd(4096, '\n'));
  return spawn(
    'qemu-system-aarch64',
    [
      ['-machine', 'virt', '-cpu', 'cortex-a72', '-m', '1024', '-nodefaults', '-display', 'none', '-no-reboot'],
      ['-kernel', join(arm64Dir, 'kernel'), '-initrd', join(arm64Dir, 'initrd')],
      ['-append', 'console=ttyAMA0 quiet panic=-1 mitigations=off nokaslr cryptomgr.notests apparmor=0'],
      [join(arm64Dir, 'disk'), scriptDisk].flatMap((file) => [
        '-drive',
        `file=${file},format=raw,if=virtio,snapshot=on`,
      ]),
      ['-netdev', `tap,id=lan,ifname=tap${index},script=no,downscript=no`],
      ['-device', 'virtio-net-pci,netdev=lan,romfile=', '-serial', `file:${runDir}/arm.console.log`],
    ].flat(),
    { stdio: ['ignore', 'ignore', 'inherit'] },
  );
}

test('an arm64 host joins, runs a task, and both nodes answer its port', async () => {
  const manager = new Guest(4);
  onTestFinished(() => manager.destroy());
  await foundAlone(manager);
  const token = (await manager.ok(['join-token', '-q', 'worker'])).trim();
  const qemu = boot(bootScript(`--token ${token} ${manager.address}`));
  onTestFinished(() => void qemu.kill('SIGKILL'));
  const nodes = ['node', 'ls', '--format', '{{.Hostname}} {{.Status}} {{.EngineVersion}}'];
  await eventually(async () => qemu.exitCode ?? expect(await manager.ok(nodes)).toContain(`arm Ready ${version}`));
  expect(qemu.exitCode, 'see arm.console.log').toBeNull();

  const files = { ...busyboxFiles(), '/bin/busybox': { file: readFileSync(join(arm64Dir, 'busybox')), mode: 0o755 } };
  await pushImage(registry, 'library/arm:latest', buildImage({ files, config: {}, architecture: 'arm64' }));
  await create(manager, 'web', ['--publish', '8080:80', 'arm', 'sh', '-c', 'uname -m | tee /index.html; httpd -f']);
  expect(await inside(manager, 'web.1', 'uname -m')).toBe('aarch64');
  await eventually(async () => expect(await manager.ok(['service', 'logs', '--raw', 'web'])).toBe('aarch64\n'));
  for (const node of [address, manager.address])
    expect(await eventually(() => must('curl', ['-fsS', '-m', '20', `http://${node}:8080/`]))).toBe('aarch64\n');
});
