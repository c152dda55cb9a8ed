/** The dashboard's real server on made-up lists: 300 nodes, 100 services, 5,000 tasks. */

import type { Page } from 'playwright-core';
import { createClient } from '../../src/client/index.ts';
import { readAssets } from '../../src/dashboard/assets.ts';
import { Dashboard } from '../../src/dashboard/server.ts';
import { realClock, realRandom } from '../../src/lib/real.ts';
import { noUsage } from '../../src/model/messages/usage.ts';
import type { Problem, Way } from '../../src/model/problem.ts';
import { makeWay } from '../../src/model/problem-text.ts';
import { apiNode, apiService, apiTask, MemorySource } from '../../src/presentation/testing/source.ts';

const formatHoursAgo = (hours: number) => new Date(Date.now() - hours * 3_600_000).toISOString();
const database = { Name: 'shop_data', Node: 'n99', Slots: ['shop_db.1'], Size: 2.1e9, PausedMs: 400 };
const uploads = { Name: 'shop_uploads', Node: 'n2', Slots: ['shop_files.1'], Size: 6e8, PausedMs: 1_200 };
const runs = [
  { ID: '5c0e91ab', CreatedAt: formatHoursAgo(54), Size: 2.7e9, Failed: 0, Volumes: [database, uploads] },
  { ID: 'd27f3a40', CreatedAt: formatHoursAgo(30), Size: 2.7e9, Failed: 0, Volumes: [database, uploads] },
  { ID: '81b6c7e2', CreatedAt: formatHoursAgo(6), Size: 6e8, Failed: 1, Volumes: [uploads] },
];
const lostCopy = {
  Node: 'n99',
  NodeDown: true,
  Size: -1,
  Claim: { Slots: database.Slots },
  LastBackup: formatHoursAgo(30),
};
const lostVolume = { Name: database.Name, Driver: 'local', Status: { Nodes: [lostCopy] } };
const request = {
  Time: formatHoursAgo(0),
  Client: '203.0.113.7',
  Method: 'GET',
  Host: 'shop.example.com',
  DurationMs: 12,
};
const requests = [
  { ...request, Path: '/', Status: 200, Task: 'app1.4' },
  { ...request, Path: '/favicon.ico', Status: 404, Task: 'app1.9' },
  { ...request, Path: '/cart', Status: 503, Reason: 'no task accepts a connection' },
];

export async function largeDashboard() {
  const source = new MemorySource();
  const task = (at: number, state?: string) =>
    apiTask(`app${Math.floor(at / 50)}.${(at % 50) + 1}`, `n${(at % 300) + 1}`, state);
  for (let at = 1; at <= 300; at++) {
    source.put(
      'node',
      apiNode(`n${at}`, at > 5 ? {} : { ManagerStatus: { Leader: at === 1, Reachability: 'reachable' } }),
    );
  }
  for (let at = 0; at < 100; at++) source.put('service', apiService(`app${at}`, 50, 50));
  for (let at = 0; at < 5_000; at++) source.put('task', task(at));
  const { nodes, services, tasks } = source;
  const rates = { ...noUsage, cpus: 3.96, memoryBytes: 2 ** 30, disk: { freeBytes: 2e9, totalBytes: 80e9 } };
  /** Empty until `sicken`. */
  const images: object[] = [];
  const [usage, findings] = [{ nodes: {}, services: {}, tasks: {}, unreported: {}, history: [] }, [] as object[]];
  const route = {
    Service: 'app1',
    ServiceID: 'app1',
    Port: 80,
    TLS: 'auto',
    Protections: [],
    RunningTasks: 50,
    DesiredTasks: 50,
  };
  const Certificate = { Issuer: "Let's Encrypt", ExpiresAt: '2099-03-01T00:00:00Z' };
  const routes = [
    { ...route, URL: 'https://shop.example.com', Certificate, Answers: { '2xx': 310, '5xx': 2 } },
    { ...route, URL: 'https://new.example.com', Pending: true },
    {
      ...route,
      URL: 'https://staging.shop.example.com/api',
      Certificate,
      Answers: { '2xx': 120_310, '3xx': 4_077, '4xx': 1_290, '5xx': 12 },
    },
  ];
  const sicken = () => {
    const Resources = { NanoCPUs: 4e9, MemoryBytes: 2 ** 33 };
    source.put('node', apiNode('n6', { Description: { Hostname: 'n6', Resources } }));
    source.put('node', apiNode('n99', { Status: { State: 'down', Message: 'heartbeat failure' } }));
    const Ports = [{ PublishedPort: 8080, TargetPort: 80, Protocol: 'tcp' } as const];
    source.put('service', { ...apiService('app7', 50, 50), Endpoint: { Ports } });
    usage.nodes = { n6: rates };
    const remedy = [{ on: 'n7', run: 'ufw allow 4789/udp' }];
    const about = (name: string) => ({ kind: 'node', id: name, name }) as const;
    source.clusterProblems = [
      {
        code: 'node-down',
        check: 'nodes',
        level: 'critical',
        subject: about('n99'),
        text: 'node n99 is down',
        remedy: [{ on: 'n99', run: 'systemctl start tscluster' }],
      },
    ];
    findings.push({
      code: 'firewall',
      level: 'warning',
      subject: about('n7'),
      text: 'node n7: ufw blocks udp/4789',
      remedy,
      isMeasured: true,
    });
  };
  const loseDatabase = () => {
    const start = { text: 'start it again', steps: [{ on: 'n99', run: 'systemctl start tscluster' }] };
    const since = Date.now() - 2.5 * 3_600_000;
    const describe = (code: Problem['code'], subject: Problem['subject'], text: string, way: Way): Problem => {
      const outline = { summary: text, ways: [start, way] };
      return { code, check: 'nodes', level: 'critical', subject, text, remedy: start.steps, outline, since };
    };
    const removal = makeWay('if it is gone for good', 'tscluster node rm n99');
    const restore = makeWay('to go on with its last backup', 'tscluster volume restore shop_data');
    source.clusterProblems = [
      describe('node-down', { kind: 'node', id: 'n99', name: 'n99' }, 'node n99 is down', removal),
    ];
    const subject = { kind: 'service', id: 'app1', name: 'app1' } as const;
    const Problems = [describe('volume-unavailable', subject, 'app1.1 waits for n99', restore)];
    const service = apiService('app1', 0, 1);
    source.put('service', {
      ...service,
      Spec: { ...service.Spec, Labels: { 'com.docker.stack.namespace': 'shop' } },
      ServiceStatus: { RunningTasks: 0, DesiredTasks: 1, CompletedTasks: 0, Outcome: 'open', Problems },
    });
  };
  const backups = { list: async () => runs, listWithOthers: async () => ({ Runs: await backups.list() }) };
  const connect = () =>
    Object.assign(createClient({ socketPath: '/nonexistent' }), {
      nodes,
      services,
      tasks,
      info: async () => ({
        Name: 'n1',
        Swarm: { Cluster: { ID: 'made-up', Spec: { Labels: { 'tscluster.backup-to': 'offsite' } } } },
      }),
      routes: {
        list: async () => ({ Routes: routes, Warnings: [] }),
        logs: async ({ status }: { status: string }) => ({
          Requests: requests.filter(({ Status }) => `${Status}`.startsWith(status.charAt(0))),
          Warnings: [],
        }),
      },
      backups,
      volumes: { list: async () => ({ Volumes: [lostVolume] }), moves: async () => [] },
      images: { list: async () => ({ images, warnings: [] }) },
      access: { list: async () => [] },
      usage: async () => usage,
      doctor: async () => ({ problems: [...findings] }),
      problems: source.problems,
      changes: source.changes.bind(source),
    });
  const dashboard = new Dashboard({ connect, clock: realClock, random: realRandom, assets: await readAssets() });
  await dashboard.listen(0);
  /** Fails the task on node `at + 1`, and waits until the page has drawn that. */
  const fail = async (page: Page, at: number) => {
    source.put('service', apiService('app0', 49 - at, 50));
    source.put('task', task(at, 'failed'));
    await drawn(page, `[title="app0.${at + 1}: Failed"]`);
  };
  /** Runs a task in place of one on the node that `sicken` takes down. */
  const replace = () =>
    source.put('task', { ...task(98), ID: 'next', NodeID: 'n1', CreatedAt: '2099-01-01T00:00:00Z' });
  return { dashboard, fail, replace, sicken, loseDatabase, backups, usage, images };
}

/**
 * Waits, without polling, for the first frame with the element. Returns the ms since navigation.
 */
export function drawn(page: Page, selector: string): Promise<number> {
  return page.evaluate(`new Promise((resolve) => {
    const check = () => {
      if (document.querySelector(${JSON.stringify(selector)}) === null) return;
      observer.disconnect();
      requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
    };
    const observer = new MutationObserver(check);
    observer.observe(document, { subtree: true, childList: true, attributes: true });
    check();
  })`);
}
