/** The unit tests that are left out on other systems, such as macOS. */
export const linuxOnly: readonly string[] = [
  // They read /proc, or start programs as the daemon does, through /proc/self/fd.
  'packages/raft-ts/test/bench/etcd.test.ts',
  'packages/raft-ts/test/wal/node-file-system.test.ts',
  'src/cli/cluster/recovery.test.ts',
  'src/lib/atomic-file.test.ts',
  'src/worker/containerd/spec/apparmor.test.ts',
  'src/worker/containerd/exec/bulk-pipe.test.ts',
  'src/worker/containerd/host/crun.test.ts',
  'src/worker/containerd/health/first-start.test.ts',
  'src/worker/containerd/health/probe-output.test.ts',
  'src/worker/containerd/pause-guard.test.ts',
  'src/worker/logs/logs.test.ts',
  'src/worker/network/dns/slow/names-part.test.ts',
  'src/worker/storage/drafts.test.ts',
  'src/worker/storage/volumes.test.ts',
  'src/worker/system/files.test.ts',
  'src/worker/system/run.test.ts',
  'test/integration/power-cut.test.ts',
  // They bind other loopback addresses than 127.0.0.1.
  'src/node/member/membership.test.ts',
  'src/node/recovery/slow/recovery.test.ts',
  'src/rpc/rpc.test.ts',
  'src/worker/network/dns/server.test.ts',
  'src/worker/network/host/port-claims.test.ts',
  // They write names of files that are not UTF-8.
  'src/node/copy/unpack.test.ts',
  'src/worker/storage/packed-files.properties.test.ts',
  'src/worker/storage/slow/unsearched-volumes.test.ts',
  // They need /dev/full, setsid, GNU tar or dpkg.
  'src/api/containers/archive-check.test.ts',
  'src/api/containers/archive-check.properties.test.ts',
  'src/cli/install/scripts.test.ts',
  'src/cli/volume/archives.test.ts',
  'src/lib/tar.test.ts',
  'src/worker/containerd/api-relay.test.ts',
  'test/releases/package.test.ts',
];
