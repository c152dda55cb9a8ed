/** What a container still has while its host shuts down, and what the daemon waits for at a boot. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { create } from './checks.ts';
import { eventually, Guest } from './guest.ts';

const guest = new Guest(4, 12);

/** It is ordered as Tailscale's unit is. */
const tailscale = `[Unit]
Wants=network-pre.target
After=network-pre.target NetworkManager.service systemd-resolved.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=touch /srv/has/tailscale
ExecStop=rm /srv/has/tailscale`;

const wireGuard = `[Interface]
PostUp = touch /srv/has/wg0
PreDown = rm /srv/has/wg0`;

/** Two disks as providers mount them. The one with the data directory comes late at a boot. */
const disks = `
  for name in data extra; do truncate -s 2G /$name.img; mkfs.ext4 -q /$name.img; done
  mkdir -p /var/lib/tscluster /srv/has/disk
  printf '[Service]\\nType=oneshot\\nExecStart=sleep 15\\nRemainAfterExit=yes' >/etc/systemd/system/slow-disk.service
  echo '/data.img /var/lib/tscluster ext4 loop,nofail,x-systemd.requires=slow-disk.service' >>/etc/fstab
  echo '/extra.img /srv/has/disk ext4 loop,nofail' >>/etc/fstab
  systemctl daemon-reload
  systemctl start var-lib-tscluster.mount srv-has-disk.mount
  touch /srv/has/disk/file`;

const slowToStop = `
  trap 'sleep 10; find /srv/has -type f | sort >/srv/seen; exit' TERM
  touch /srv/started
  while :; do sleep 3600 & wait; done`;

beforeAll(async () => {
  await guest.create('ufw', [], 'dependencies');
  await guest.sh(disks);
  await guest.copyPackage();
  await guest.reinstall();
  await guest.sh('cat >/etc/systemd/system/tailscaled.service', tailscale);
  await guest.sh('mkdir -p /etc/wireguard; cat >/etc/wireguard/wg0.conf', wireGuard);
  await guest.sh('systemctl daemon-reload; tscluster init');
  const mount = 'type=bind,source=/srv,target=/srv,bind-propagation=rslave';
  await create(guest, 'slow', ['--mount', mount, '--stop-grace-period', '1m', 'busybox', 'sh', '-c', slowToStop]);
  await eventually(() => guest.sh('rm /srv/started'));
  await guest.sh('systemctl start tailscaled wg-quick@wg0');
  await guest.shutDown('reboot');
  await guest.powerOn();
});
afterAll(() => guest.destroy());

test('a container has its VPNs and a disk with nofail until it has stopped', async () => {
  expect(await guest.sh('cat /srv/seen')).toBe('/srv/has/disk/file\n/srv/has/tailscale\n/srv/has/wg0\n');
});

test('the daemon finds its cluster on a disk with nofail that is mounted late', async () => {
  await eventually(() => guest.sh('ls /srv/started'));
});

test('the order of the units has no circle', async () => {
  expect(await guest.sh('journalctl --merge')).not.toContain('ordering cycle');
});
