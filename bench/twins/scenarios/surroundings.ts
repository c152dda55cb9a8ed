/** What a program finds around it in a task: files, links, routes, mounts, variables and answers of DNS. */
import type { Facts, Scenarios, Twin } from '../twin.ts';

/** Each is a script whose output becomes one fact. Addresses differ by chance, so they become `IP`. */
const files = {
  root: 'ls -A /',
  etc: 'ls -A /etc',
  marker: 'stat -c "%F %a %u" /.dockerenv',
  mtab: 'readlink /etc/mtab',
  modes: 'stat -c %a /etc/hosts /etc/resolv.conf /etc/hostname',
  dev: 'ls /dev',
  umask: 'umask',
  localNames: 'grep -v queue /etc/hosts',
  ownNames: 'grep queue /etc/hosts',
  resolver: 'grep "^[a-z]" /etc/resolv.conf',
};
const processes = {
  variables: 'env | cut -d= -f1 | sort',
  mounts: 'cut -d" " -f2 /proc/mounts | grep -v ^/sys/fs/cgroup | sort',
  readOnly: 'grep " ro," /proc/mounts | cut -d" " -f2 | grep -v ^/sys/fs/cgroup | sort',
  cgroups: 'grep " /sys/fs/cgroup " /proc/mounts | tail -1 | grep -o " r[ow]"',
  shm: 'grep -o "shm.*size=[0-9]*" /proc/mounts | grep -o "size.*"',
  capabilities: 'grep -E "CapEff|NoNewPrivs|Seccomp:" /proc/self/status',
};
const links = {
  links: 'cd /sys/class/net; for link in *; do echo $(cat $link/ifindex) $link; done | sort -n | cut -d" " -f2',
  mtu: 'cat /sys/class/net/eth*/mtu',
  prefixes: 'ip -o -4 addr | awk "{ print \\$2, \\$4 }" | sort',
  wayOut: 'ip route | grep default | grep -o "dev [a-z0-9]*"',
  routes: 'ip route | grep -v default | cut -d" " -f1-3 | sort -k3',
};

/** Gives `answer`, `empty`, or the failure. The outside resolver is out of reach, so a forwarded question fails. */
function ask(type: string, name: string): string {
  const verdict = `/^Name|name =/ { a = "answer" } /NXDOMAIN/ { a = "unknown" } /SERVFAIL|REFUSED|timed out/ { a = "forwarded" } END { print a ? a : "empty" }`;
  return `nslookup -type=${type} -timeout=3 -retry=1 ${name} 2>&1 | awk '${verdict}'`;
}

function listQuestions(service: string): Readonly<Record<string, string>> {
  const names = { service, tasks: `tasks.${service}`, network: `${service}.${service}`, alias: 'shop.test' };
  return {
    ...Object.fromEntries(
      Object.entries({ ...names, hostname: 'queue.corp.test' }).flatMap(([kind, name]) =>
        ['a', 'aaaa', 'mx', 'txt', 'soa', 'ns', 'srv'].map((type) => [`${type} of ${kind}`, ask(type, `${name}.`)]),
      ),
    ),
    'short hostname': ask('a', 'queue.'),
    'own address': ask('ptr', '$(hostname -i | cut -d" " -f1)'),
  };
}

async function look(twin: Twin, flags: string, scripts: Readonly<Record<string, string>>): Promise<Facts> {
  const lines = Object.entries(scripts).map(
    ([fact, script]) => `echo "${fact}=$( (${script}) 2>&1 | xargs)" >>/j/facts &`,
  );
  await twin.create(`--hostname queue.corp.test ${flags}`, `upon go\n${lines.join('\n')}\nwait; say done; idle`);
  await twin.waitForReplicas(1);
  twin.put('go');
  await twin.waitFor('done');
  const facts = twin.read('facts').replace(/\b(?!127\.)\d+\.\d+\.\d+\.\d+/g, 'IP');
  return Object.fromEntries([...facts.matchAll(/^([^=]+)=(.*)$/gm)].map(([, fact, value]) => [fact, value]));
}

async function createNetwork(twin: Twin, name: string): Promise<void> {
  await twin.ok(`network create -d overlay ${name}`);
  twin.undo.push(`network rm ${name}`);
}

export const surroundings: Scenarios = {
  'inside-files': (twin) => look(twin, '', { ...files, ...processes }),
  'inside-read-only': (twin) =>
    look(twin, '--read-only', { root: files.root, mtab: files.mtab, readOnly: processes.readOnly }),
  'inside-no-network': (twin) => look(twin, '', links),
  async 'inside-network'(twin) {
    await createNetwork(twin, '%');
    return look(twin, '--network %', { ...links, ownNames: files.ownNames, resolver: files.resolver });
  },
  async 'inside-published'(twin) {
    await createNetwork(twin, '%');
    const names = 'ls /sys/class/net';
    return look(twin, '--network % -p 18080:80', { names, wayOut: links.wayOut });
  },
  async 'inside-dns'(twin) {
    await createNetwork(twin, '%');
    return look(twin, '--network name=%,alias=shop.test', listQuestions(twin.name));
  },
};
