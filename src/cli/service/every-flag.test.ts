/** Types do not notice a misspelt key of a spec, so each flag shows here what it stores. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { TestApi } from '../../api/testing/fake-node.ts';
import { showChange } from '../../model/services/change-text.ts';
import { diffSpecs } from '../../model/services/spec-diff.ts';
import { runCommand } from '../testing/fake-daemon.ts';
import { define as defineCreate } from './create.ts';
import { define as defineUpdate } from './update.ts';

/** The flag with its value, a line of the diff, and other flags that the service needs for it. */
type Row = readonly [flag: string, line: string, needs?: string];

const scheduled = '--schedule @daily';
const common: readonly Row[] = [
  ['--autoscale min=1,max=3,cpu=70', 'x-autoscale: (none) -> min=1,max=3,cpu=70', '--reserve-cpu 1'],
  ['--cap-add NET_ADMIN', 'cap_add: (none) -> CAP_NET_ADMIN'],
  ['--cap-drop CHOWN', 'cap_drop: (none) -> CAP_CHOWN'],
  ['--device /dev/fuse', 'devices: (none) -> /dev/fuse'],
  ["--device-cgroup-rule 'c 188:* rwm'", 'device_cgroup_rules: (none) -> c 188:* rwm'],
  ['--drain-delay 7s', 'x-drain-delay: (none) -> 7s'],
  ['--drain-timeout 7s', 'x-drain-timeout: (none) -> 7s'],
  ['--endpoint-mode dnsrr', 'deploy.endpoint_mode: vip -> dnsrr'],
  ['--entrypoint sh', 'entrypoint: (none) -> ["sh"]'],
  ['--exclusive', 'x-exclusive: (none) -> true'],
  ['--failover-delay 7s', 'x-failover-delay: (none) -> 7s'],
  ['--gpus 2', 'deploy.resources.reservations.generic_resources: (none) -> GPU 2'],
  ['--health-cmd true', 'healthcheck.test: (none) -> ["CMD-SHELL","true"]'],
  ['--health-interval 7s', 'healthcheck.interval: (none) -> 7s'],
  ['--health-retries 7', 'healthcheck.retries: (none) -> 7'],
  ['--health-start-interval 7s', 'healthcheck.start_interval: (none) -> 7s'],
  ['--health-start-period 7s', 'healthcheck.start_period: (none) -> 7s'],
  ['--health-timeout 7s', 'healthcheck.timeout: (none) -> 7s'],
  ['--hostname box', 'hostname: (none) -> box'],
  ['--init', 'init: false -> true'],
  ['--ipc host', 'ipc: (none) -> host'],
  ['--leave-volume data', 'deploy.labels.tscluster.leave-volume: (none) -> data', '--mount source=data,target=/d'],
  ['--limit-cpu 0.5', 'deploy.resources.limits.cpus: (none) -> 0.5'],
  ['--limit-memory 64m', 'deploy.resources.limits.memory: (none) -> 64M'],
  ['--limit-pids 7', 'deploy.resources.limits.pids: (none) -> 7'],
  ['--log-driver none', 'logging.driver: json-file -> none'],
  ['--log-opt max-file=7', 'logging.options.max-file: (none) -> 7'],
  ['--max-concurrent 2', 'deploy.max_concurrent: 7 -> 2', '--mode replicated-job --replicas 7'],
  ['--no-healthcheck', 'healthcheck.test: (none) -> ["NONE"]'],
  ['--oom-score-adj 7', 'oom_score_adj: (none) -> 7'],
  ['--pid host', 'pid: (none) -> host'],
  ['--privileged', 'privileged: (none) -> true'],
  ['--read-only', 'read_only: (none) -> true'],
  ['--replicas 7', 'deploy.replicas: 1 -> 7'],
  ['--replicas-max-per-node 7', 'deploy.placement.max_replicas_per_node: (none) -> 7'],
  ['--reserve-cpu 0.5', 'deploy.resources.reservations.cpus: (none) -> 0.5'],
  ['--reserve-memory 64m', 'deploy.resources.reservations.memory: (none) -> 64M'],
  ['--restart-condition none', 'deploy.restart_policy.condition: any -> none'],
  ['--restart-delay 7s', 'deploy.restart_policy.delay: 5s -> 7s'],
  ['--restart-max-attempts 7', 'deploy.restart_policy.max_attempts: (none) -> 7'],
  ['--restart-window 7s', 'deploy.restart_policy.window: (none) -> 7s'],
  ['--runtime runsc', 'runtime: (none) -> runsc'],
  ['--schedule @hourly', 'x-schedule: @daily -> @hourly', scheduled],
  ['--schedule-deadline 7m', 'x-schedule-deadline: (none) -> 7m0s', scheduled],
  ['--schedule-overlap replace', 'x-schedule-overlap: (none) -> replace', scheduled],
  ['--schedule-timeout 7m', 'x-schedule-timeout: (none) -> 7m0s', scheduled],
  ['--schedule-timezone Europe/Berlin', 'x-schedule-timezone: (none) -> Europe/Berlin', scheduled],
  ['--security-opt no-new-privileges', 'deploy.labels.tscluster.security-opt: (none) -> no-new-privileges'],
  ['--shm-size 7m', 'volumes./dev/shm.tmpfs.size: (none) -> 7M'],
  ['--stop-grace-period 7s', 'stop_grace_period: 10s -> 7s'],
  ['--stop-signal SIGINT', 'stop_signal: (none) -> SIGINT'],
  ['--tty', 'tty: (none) -> true'],
  ['--update-progress-deadline 7m', 'x-progress-deadline: (none) -> 7m0s'],
  ['--user www', 'user: (none) -> www'],
  ['--workdir /srv', 'working_dir: (none) -> /srv'],
  ...['update', 'rollback'].flatMap((kind): Row[] => [
    [`--${kind}-delay 7s`, `deploy.${kind}_config.delay: (none) -> 7s`],
    [`--${kind}-failure-action continue`, `deploy.${kind}_config.failure_action: pause -> continue`],
    [`--${kind}-max-failure-ratio 0.5`, `deploy.${kind}_config.max_failure_ratio: (none) -> 0.5`],
    [`--${kind}-monitor 7s`, `deploy.${kind}_config.monitor: 5s -> 7s`],
    [`--${kind}-order start-first`, `deploy.${kind}_config.order: stop-first -> start-first`],
    [`--${kind}-parallelism 7`, `deploy.${kind}_config.parallelism: 1 -> 7`],
  ]),
];

/** `update` has `-add` and `-rm` for these. The last word is what `-rm` takes, if not the value. */
const lists = [
  ['--config', 'conf', 'configs.conf.target', 'conf (0:0, mode 0444)'],
  ['--constraint', 'node.role==manager', 'deploy.placement.constraints', 'node.role==manager'],
  ['--container-label', 'a=b', 'labels.a', 'b', 'a'],
  ['--dns', '192.0.2.1', 'dns', '192.0.2.1'],
  ['--dns-option', 'ndots:2', 'dns_opt', 'ndots:2'],
  ['--dns-search', 'a.test', 'dns_search', 'a.test'],
  ['--env', 'A=b', 'environment.A', 'b', 'A'],
  ['--generic-resource', 'ssd=2', 'deploy.resources.reservations.generic_resources', 'ssd 2', 'ssd'],
  ['--group', 'audio', 'group_add', 'audio'],
  ['--host', 'db:192.0.2.1', 'extra_hosts', '192.0.2.1 db'],
  ['--label', 'a=b', 'deploy.labels.a', 'b', 'a'],
  ['--mount', 'source=data,target=/data', 'volumes./data.source', 'data', '/data'],
  ['--network', 'back', 'networks.back', 'attached'],
  ['--placement-pref', 'spread=node.labels.zone', 'deploy.placement.preferences', 'node.labels.zone'],
  ['--publish', '8080:80', 'ports', '8080:80/tcp', '80'],
  ['--route', 'a.test:80,tls=off', 'x-routes', 'a.test:80,tls=off', 'a.test'],
  ['--secret', 'login', 'secrets.login.target', 'login (0:0, mode 0444)'],
  ['--sysctl', 'net.core.somaxconn=7', 'sysctls.net.core.somaxconn', '7', 'net.core.somaxconn'],
  ['--ulimit', 'nofile=70:80', 'ulimits.nofile', '70:80', 'nofile'],
];

const creates: readonly Row[] = [
  ...common,
  ...lists.map(([flag, value, field, text]): Row => [`${flag} ${value}`, `${field}: (none) -> ${text}`]),
  ['--env-file variables', 'environment.A: (none) -> b'],
  ['--mode global', 'deploy.mode: replicated -> global'],
  ['--name other', 'deploy.name: web -> other'],
  ['--no-resolve-image', 'image: registry.test/a:1@sha256:aaaaaaaaaaaa -> registry.test/a:1'],
];

const fromImage = 'image: registry.test/a:1@sha256:aaaaaaaaaaaa ->';
const updates: readonly Row[] = [
  ...common,
  ...lists.flatMap(([flag, value, field, text, key = value]): Row[] => [
    [`${flag}-add ${value}`, `${field}: (none) -> ${text}`],
    [`${flag}-rm ${key}`, `${field}: ${text} -> (none)`, `${flag} ${value}`],
  ]),
  ["--args 'sleep 7'", 'command: (none) -> ["sleep","7"]'],
  ['--force', 'forced restarts: 0 -> 1'],
  ['--image registry.test/a:2', `${fromImage} registry.test/a:2@sha256:aaaaaaaaaaaa`],
  ['--no-resolve-image --image registry.test/a:2', `${fromImage} registry.test/a:2`],
];

const refusals: readonly Row[] = [
  ['--credential-spec file://a', 'not supported'],
  ['--isolation hyperv', 'hyperv'],
];

/** These steer the command, and set no field. */
const steering = ['--detach', '--dry-run', '--quiet', '--timeout', '--with-registry-auth'];

let api: TestApi;
let folder: string;

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'tsc-flags-'));
  writeFileSync(join(folder, 'variables'), 'A=b\n');
  api = await TestApi.make();
  await api.app.listen({ path: join(folder, 'api.sock') });
  await api.post('/networks/create', { Name: 'ingress', Driver: 'overlay', Ingress: true });
  for (const line of ['network create -d overlay back', 'secret create login -', 'config create conf -'])
    await ok(line);
});

afterAll(async () => {
  await api.app.close();
  rmSync(folder, { recursive: true });
});

function run(line: string) {
  const words = line.match(/'[^']*'|\S+/g).map((word) => word.replaceAll("'", ''));
  return runCommand(words, { env: { TSCLUSTER_HOST: `unix://${folder}/api.sock` }, cwd: folder, stdin: 'x' });
}

async function ok(line: string): Promise<void> {
  const { code, stderr } = await run(line);
  expect(code, stderr).toBe(0);
}

const readSpec = () => [...api.node.store.view.list('service')][0].spec;

async function removeAll(): Promise<void> {
  for (const { id } of [...api.node.store.view.list('service')]) await api.delete(`/services/${id}`);
}

async function create(flags = '') {
  onTestFinished(removeAll);
  await ok(`service create -d --name web ${flags} registry.test/a:1`);
  return readSpec();
}

function expectChange(before, line: string): void {
  const networks = new Map([...api.node.store.view.list('network')].map(({ id, spec }) => [id, spec.Name]));
  const lines = diffSpecs(before, readSpec(), networks).map((change) => showChange(change, { showValues: true }).Text);
  expect(lines, lines.join('; ')).toContain(line);
}

test.each([
  ['create', defineCreate, creates, []],
  ['update', defineUpdate, updates, ['--rollback', '--show-values']],
])('each flag of service %s has a row', (_, define, rows, more) => {
  const command = new Command();
  define(command, {});
  const walked = [...rows, ...refusals].map(([flag]) => flag.split(' ')[0]);
  expect([...walked, ...steering, ...more].sort()).toEqual(command.options.map(({ long }) => long).sort());
});

test.for(creates)('service create %s stores "%s"', async ([flag, line, needs = '']) => {
  const before = await create(needs);
  await removeAll();
  await create(`${needs} ${flag}`);
  expectChange(before, line);
});

test.for(updates)('service update %s stores "%s"', async ([flag, line, needs]) => {
  const before = await create(needs);
  await ok(`service update -d ${flag} web`);
  expectChange(before, line);
});

test.for(refusals)('both refuse %s', async ([flag, reason]) => {
  await create();
  for (const line of [`create -d ${flag} registry.test/a:1`, `update -d ${flag} web`])
    expect(await run(`service ${line}`)).toMatchObject({ code: 1, stderr: expect.stringContaining(reason) });
});
