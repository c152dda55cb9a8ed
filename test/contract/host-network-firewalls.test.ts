/** Node 1 has Debian 13's ufw, node 2 its firewalld, and node 3 rules that are written by hand. */
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { must, until } from '../e2e/hosts.ts';
import { type Debian13Host, lacksDebian13, startDebian13, startFirewalld } from '../support/debian13.ts';
import { blocksOf } from '../support/markdown.ts';
import { Lab, outside } from './network-lab.ts';

const lab = new Lab('tscfw', 3);
const hosts: Debian13Host[] = [];

function on(index: number, line: string): Promise<string> {
  const [program, ...args] = hosts[index - 1]?.command(line) ?? expect.fail();
  return must(program, args);
}

/** The block of the manual that begins so, for our nodes, whose data path is plain. */
function shown(begin: string): string {
  const blocks = blocksOf(readFileSync(new URL('../../docs/firewalls.md', import.meta.url), 'utf8'));
  const { text } = blocks.find((block) => block.text.startsWith(begin)) ?? expect.fail();
  return text.replaceAll('192.0.2.0/24', '10.99.0.0/24').replace(/2377(?= proto(col)?.udp)/, '4789');
}

const problemsOf = (index: number) => lab.node(index).call<readonly string[]>('problems');

/** Without triggering a sync. */
function reports(index: number, ...expected: readonly RegExp[]): Promise<readonly string[]> {
  return until(`the problems of node ${index}`, async () => {
    const problems = await problemsOf(index);
    expect(problems, problems.join('\n')).toEqual(expected.map((pattern) => expect.stringMatching(pattern)));
    return problems;
  });
}

async function follow(index: number, problems: readonly string[]): Promise<void> {
  for (const problem of problems) await on(index, /\. Run[^:]*: (.*)$/.exec(problem)?.[1] ?? 'false');
}

async function trafficOf(index: number) {
  const [task, other] = [`w${index}`, (index % 3) + 1];
  const lookup = await lab.inside(
    task,
    'busybox',
    'timeout',
    '3',
    'busybox',
    'nslookup',
    '-type=a',
    'web.',
    '127.0.0.11',
  );
  return {
    names: lookup.stdout.includes('10.1.0.2'),
    egress: await lab.get(task, outside),
    overlay: await lab.get(task, `10.1.0.1${other}`),
    ports: await lab.askWeb(lab.node(index).underlay),
    throughOthers: await lab.askWeb(lab.node(other).underlay),
  };
}

async function works(index: number): Promise<void> {
  const ports = [1, 2, 3].map((at) => `w${at} ${outside}`);
  const [egress, overlay] = [`outside 10.99.0.${index}`, `w${(index % 3) + 1} 10.1.0.1${index}`];
  await until(`the traffic of node ${index}`, async () => {
    const traffic = await trafficOf(index);
    expect(traffic, JSON.stringify(traffic)).toEqual({ names: true, egress, overlay, ports, throughOthers: ports });
    return true;
  });
  await reports(index);
  expect(await lab.node(index).sync()).toEqual({ host: 0, overlay: 0, problems: [] });
}

/** The host's part admits by the record, so this needs no ESP in the kernel. */
async function withEncrypted(work: () => Promise<void>): Promise<void> {
  const record = { id: 'sealed', name: 'sealed', driver: 'overlay', vni: 4120, subnets: [], internal: false } as const;
  lab.networks.set('sealed', { ...record, options: { encrypted: '' } });
  await lab.tell();
  try {
    await work();
  } finally {
    lab.networks.delete('sealed');
    await lab.tell();
  }
}

/** Sends ESP and a datagram in clear. Counts what passes the firewall, and what passes our seal. */
async function encryptedPackets(index: number): Promise<readonly number[]> {
  const counters = 'meta l4proto 50 counter; udp dport 4790 counter;';
  await on(index, `nft 'table ip seen { chain late { type filter hook input priority 100; ${counters} }; }'`);
  const send = `
import socket
socket.socket(socket.AF_INET, socket.SOCK_RAW, 50).sendto(b"x" * 40, ("10.99.0.${index}", 0))
socket.socket(socket.AF_INET, socket.SOCK_DGRAM).sendto(b"x", ("10.99.0.${index}", 4791))`;
  // The sender's own seal would drop the datagram, so it gets its port afterwards.
  const disguise = 'type filter hook postrouting priority 0; udp dport 4791 udp dport set 4790;';
  await on(3, `nft 'table ip disguise { chain late { ${disguise} }; }'`);
  const count = async () => {
    await on(3, `python3 -c '${send}'`);
    return [...(await on(index, 'nft list table ip seen')).matchAll(/packets (\d+)/g)].map(([, all]) => Number(all));
  };
  const sealed = await count();
  // The datagram now stands for one that was decrypted. The node may repair its seal meanwhile.
  let decrypted = 0;
  for (let attempt = 0; attempt < 3 && decrypted === 0; attempt++) {
    await on(index, 'nft insert rule ip tsc seal_in accept || true');
    [, decrypted = 0] = await count();
  }
  await on(index, 'nft delete table ip seen');
  await on(3, 'nft delete table ip disguise');
  return [...sealed, decrypted];
}

const richRule = (source: string, port: number, protocol: string) =>
  `rule family=ipv4 source address=${source} port port=${port} protocol=${protocol} accept`;

describe.skipIf(lacksDebian13())('a host with a firewall', () => {
  beforeAll(async () => {
    await lab.up(async () => {
      for (const node of lab.nodes) {
        const host = await startDebian13(node.netns);
        hosts.push(host);
        node.env = { PATH: host.path, WHOLE: '1' };
      }
      await on(2, startFirewalld);
    });
    await lab.serveOutside();
    await lab.runWeb(...lab.nodes);
  });

  afterAll(async () => {
    // This ends the DNS processes.
    for (const node of lab.nodes) await node.call('destroy').catch(() => {});
    await lab.down();
    for (const host of hosts) await host.stop();
  });

  test('firewalld: the first report has the commands for the closed ports, and they are all it takes', async () => {
    const commands = (port: number, protocol: string) =>
      `Run: for node in 10.99.0.1 10.99.0.3; do for saved in "" --permanent; do firewall-cmd $saved --zone=public --add-rich-rule="${richRule('$node', port, protocol)}"; done; done`;
    const problems = await problemsOf(2);
    expect(problems).toEqual([
      `firewall: firewalld blocks tcp/2377, so other nodes cannot reach this manager. ${commands(2377, 'tcp')}`,
      `firewall: firewalld blocks udp/4789, which networks and published ports need between nodes. ${commands(4789, 'udp')}`,
    ]);
    await follow(2, problems);
    await reports(2);
    await works(2);
  });

  test('firewalld: the commands of the manual are all it takes, also after a restart', async () => {
    const rules = ['10.99.0.1', '10.99.0.3'].flatMap((node) => [
      richRule(node, 2377, 'tcp'),
      richRule(node, 4789, 'udp'),
    ]);
    const options = rules.map((rule) => `--remove-rich-rule='${rule}'`).join(' ');
    await on(2, `firewall-cmd --permanent ${options}; firewall-cmd --reload`);
    await reports(2, /blocks tcp\/2377/, /blocks udp\/4789/);
    await on(2, shown('firewall-cmd'));
    await works(2);
    await on(
      2,
      `kill $(cat /run/firewalld.pid); while nft list table inet firewalld; do sleep 0.2; done; ${startFirewalld}`,
    );
    await works(2);
  });

  test('firewalld: links that the administrator has put into another zone stay there, and are reported', async () => {
    await on(2, 'firewall-cmd --zone=block --change-interface=tscg+');
    await follow(2, await reports(2, /firewalld blocks what this host forwards/));
    await works(2);
    await on(2, 'firewall-cmd --permanent --zone=trusted --remove-interface=tscg+ --remove-interface=ing0');
  });

  test('ufw that is enabled later: the commands for the closed ports are all it takes', async () => {
    await on(1, 'ufw --force enable');
    await follow(
      1,
      await reports(1, /ufw blocks tcp\/2377.* in 10.99.0.2 10.99.0.3; do ufw allow from/, /port 4789 proto udp/),
    );
    await reports(1);
    await works(1);
  });

  test('ufw: a reload changes nothing, and iptables still reads its table', async () => {
    await on(1, 'ufw default reject routed; ufw reload');
    await works(1);
    expect(await on(1, 'iptables-save -t filter')).toContain(
      '-A INPUT -i tscg+ -p udp -m udp --dport 10053 -m comment --comment "tscluster: names by udp" -j ACCEPT',
    );
  });

  test('ufw: a port that is open to some nodes only is reported, until the commands of the manual have run', async () => {
    await on(1, 'ufw delete allow from 10.99.0.3 to any port 4789 proto udp');
    await reports(1, /ufw blocks udp\/4789/);
    await on(1, `ufw delete allow from 10.99.0.3 to any port 2377 proto tcp; ${shown('ufw')}`);
    await works(1);
  });

  test("ufw beside Docker's chains, with the rules that an earlier version has put there", async () => {
    const earlier = 'iifname "tscg*" counter accept comment "tscluster: from containers"';
    await on(1, `nft 'add chain ip filter DOCKER-USER; add rule ip filter DOCKER-USER ${earlier}'`);
    await on(1, 'iptables -A DOCKER-USER -j DROP; iptables -I FORWARD -j DOCKER-USER');
    await works(1);
    expect((await on(1, 'iptables -S DOCKER-USER')).match(/tscluster/g)).toHaveLength(4);
  });

  test('ufw and firewalld admit the packets of encrypted networks while the node has one, and none in clear', async () => {
    await withEncrypted(async () => {
      for (const index of [1, 2])
        expect([await problemsOf(index), await encryptedPackets(index)]).toEqual([[], [1, 0, 1]]);
    });
    for (const index of [1, 2]) expect(await encryptedPackets(index)).toEqual([0, 0, 0]);
  });

  test('a published port passes the firewall, and the table of the manual limits it', async () => {
    await on(1, 'ufw deny 8080/tcp');
    await works(1);
    const table = shown('table ip');
    for (const index of [1, 2]) {
      const { underlay } = lab.node(index);
      const load = (block: string) => on(index, `nft -f - <<'END'\n${table.replace('198.51.100.0/24', block)}END`);
      await load('10.99.0.3');
      expect(await lab.getFrom(lab.switch, `${underlay}:8080`)).toBe('no answer');
      expect(await lab.getFrom(lab.node(3).netns, `${underlay}:8080`)).toMatch(/^w\d /);
      await load(outside);
      await works(index);
      await on(index, 'nft delete table ip published');
    }
  });

  const strict = 'ct state established,related accept; iifname "lo" accept; tcp dport { 22, 2000-2400 } accept;';
  const [names, forwarded, vxlan] = [/blocks the DNS queries/, /blocks what this host forwards/, /blocks udp\/4789/];
  test.each([
    {
      what: 'nftables with a policy',
      rules: `nft 'table inet filter { chain input { type filter hook input priority 0; policy drop; ${strict} }; chain forward { type filter hook forward priority 0; policy drop; }; }'`,
      undo: 'nft delete table inet filter',
    },
    {
      what: 'nftables with a final rule',
      rules: `nft 'table ip mine { chain strict { ${strict} reject; }; chain inward { type filter hook input priority 5; iifname vmap { "lo" : accept, "eth0" : jump strict }; drop; }; chain onward { type filter hook forward priority 5; ct state vmap { established : accept, invalid : drop }; reject; }; }'`,
      undo: 'nft delete table ip mine',
    },
    ...['nft', 'legacy'].map((kind) => ({
      what: `iptables-${kind} with a final rule`,
      rules: `update-alternatives --set iptables /usr/sbin/iptables-${kind}; for chain in INPUT FORWARD; do
        iptables -w -A $chain -m state --state ESTABLISHED,RELATED -j ACCEPT; iptables -w -A $chain -i lo -j ACCEPT
        iptables -w -A $chain -j REJECT; done; iptables -w -I INPUT -p tcp -m multiport --dports 22,2000:2400 -j ACCEPT`,
      undo: 'iptables -w -F',
    })),
  ])('$what: what stays closed is reported with the commands that mend it', async ({ what, rules, undo }) => {
    await on(3, rules);
    // The kernel announces no change of legacy iptables.
    const look = async () => what.includes('legacy') && lab.node(3).sync();
    await look();
    const admitsLinks = what.startsWith('iptables');
    const problems = await reports(3, ...(admitsLinks ? [] : [names, forwarded]), vxlan);
    await expect.poll(() => lab.get('w3', outside)).toMatch(admitsLinks ? /^outside / : /refused|no answer/);
    expect(Math.max(...problems.map(({ length }) => length))).toBeLessThan(500);
    await follow(3, problems);
    await look();
    await works(3);
    await on(3, undo);
  });

  test('a node that leaves takes its rules out of ufw, Docker and firewalld', async () => {
    await withEncrypted(async () => {
      for (const index of [1, 2]) await lab.node(index).call('destroy');
      expect(await on(1, 'iptables -S')).not.toContain('tscluster');
      expect(await on(1, 'ufw status')).toMatch(/Status: active.*2377\/tcp/s);
      expect(await on(2, 'nft list ruleset')).not.toMatch(/tscg|ing0|4790|esp/);
      expect(await on(2, 'firewall-cmd --list-rich-rules')).toMatch(/2377.*4789|4789.*2377/s);
    });
  });
});
