/** Runs a shell script on user-mode Linux, for what the kernel of this machine may lack. */
import { realpathSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { execute, hangMs } from '../e2e/hosts.ts';

/** The script can read this machine's files, and change none. The kernel loads its own modules. */
const init = (path: string, modules: string) => `#!/bin/sh
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t tmpfs run /run
mkdir -p /run/netns /run/lib; ln -s ${modules} /run/lib/modules
printf '#!/bin/sh\\nexec modprobe -d /run "$@"\\n' > /run/modprobe; chmod +x /run/modprobe
echo /run/modprobe > /proc/sys/kernel/modprobe
sh ${path} 2>&1
busybox poweroff -f
`;

export async function runOnUml(uml: string, path: string): Promise<string> {
  writeFileSync(`${path}-init`, init(path, join(dirname(realpathSync(uml)), '../lib/uml/modules')), { mode: 0o755 });
  const options = 'mem=512M rootfstype=hostfs ro quiet con=null con0=fd:0,fd:1'.split(' ');
  return (await execute(uml, [...options, `init=${path}-init`], { timeoutMs: 6 * hangMs })).stdout;
}
