/** What a terminal gets, and that a pipe gets none of it. */

import * as fc from 'fast-check';
import { expect, onTestFinished, test } from 'vitest';
import { makeWay } from '../../model/problem-text.ts';
import { linesOf } from '../../stack/deploy/notices.ts';
import { leaderNotices } from '../stack/deploy/notices.ts';
import { summaryText } from '../stack/deploy/summary.ts';
import { FakeDaemon } from '../testing/fake-daemon.ts';
import { fitTable } from './fit-table.ts';
import { renderProblem } from './problems.ts';
import { escaping } from './safe-output.ts';
import { printTable } from './table.ts';

function makeScreen(columns: number) {
  const screen = { isTTY: true, columns, shown: '', write: (part) => void (screen.shown += part) };
  return screen;
}

const problem = {
  level: 'critical',
  text: 'db.1 waits; to start it empty: tscluster task move --without-data db.1',
  remedy: [{ on: 'n2', run: 'systemctl start tscluster' }],
  outline: {
    summary: 'db.1 waits',
    ways: [
      { text: '', steps: [{ on: 'n2', run: 'systemctl start tscluster' }] },
      makeWay('to start it empty', 'tscluster task move --without-data db.1'),
    ],
  },
};

async function startDaemon(): Promise<FakeDaemon> {
  const daemon = await FakeDaemon.start();
  onTestFinished(() => daemon.stop());
  const Spec = { Name: 'db', Mode: { Replicated: {} }, TaskTemplate: { ContainerSpec: { Image: 'postgres:17' } } };
  const ServiceStatus = { RunningTasks: 0, DesiredTasks: 1, Outcome: 'pending', Problems: [problem] };
  return daemon.on('GET', '/services', () => [{ ID: 'abcdefghijklmnop', Spec, ServiceStatus }]);
}

test('a narrow terminal gets a fitted list, and each command of a problem whole on its own line', async () => {
  const screen = makeScreen(42);
  await (await startDaemon()).run(['service', 'ls'], { stdout: screen, stderr: screen });
  expect(screen.shown).toBe(`ID            NAME  REPLICAS  IMAGE
abcdefghijkl  db    0/1       postgres:17
(no room for MODE: add --format table)
CRITICAL: db.1 waits
      n2# systemctl start tscluster
  To start it empty:
      tscluster task move --without-data db.1
`);
});

test("a pipe, --format and a wide terminal get Docker's table, and a pipe one line for a problem", async () => {
  const [daemon, narrow, wide] = [await startDaemon(), makeScreen(42), makeScreen(120)];
  const { stdout, stderr } = await daemon.run(['service', 'ls']);
  expect(stdout).toMatch(/^ID {13}NAME {6}MODE {9}REPLICAS {3}IMAGE {9}PORTS\n/);
  expect(stderr).toBe(`CRITICAL: ${problem.text}; see "n2# systemctl start tscluster"\n`);
  await daemon.run(['service', 'ls', '--format', 'table'], { stdout: narrow });
  await daemon.run(['service', 'ls'], { stdout: wide });
  expect([narrow.shown, wide.shown]).toEqual([stdout, stdout]);
});

test('at 80 columns a history says what runs and who made it, and a pipe keeps both digests', async () => {
  const revisions = [3, 2, 1].map((Revision) => {
    const Image = `notes/api:${Revision === 1 ? 'old' : 'latest'}@sha256:${`${Revision}`.repeat(64)}`;
    const Spec = { Name: 'api', Labels: {}, Mode: { Replicated: {} }, TaskTemplate: { ContainerSpec: { Image } } };
    return {
      Revision,
      Since: '2020-01-01T00:00:00Z',
      By: 'access:ci',
      Outcome: 'applied',
      Commit: 'c'.repeat(40),
      Spec,
    };
  });
  const daemon = (await startDaemon()).on('GET', /history$/, () => revisions).on('GET', '/networks', () => []);
  daemon.on('GET', '/services/api', () => ({ Spec: revisions[0].Spec }));
  const screen = makeScreen(80);
  await daemon.run(['service', 'history', 'api'], { stdout: screen });
  expect(screen.shown).toMatchInlineSnapshot(`
    "REVISION  SINCE        CURRENT  BY         OUTCOME  COMMIT
    3         6 years ago  *        access:ci  applied  cccccccc
        CHANGES: image: sha256:333333333333
    2         6 years ago           access:ci  applied  cccccccc
        CHANGES: image: notes/api:old -> notes/api:latest
    1         6 years ago           access:ci  applied  cccccccc
    (no room for IMAGE, REPLICAS: add --format table)
    "
  `);
  expect((await daemon.run(['service', 'history', 'api'])).stdout).toContain(
    'image: notes/api:latest@sha256:222222222222 -> notes/api:latest@sha256:333333333333',
  );
});

test('at 80 columns an age does not wrap beside long changes, and a missing id gets no note', async () => {
  const revisions = [2, 1].map((Revision) => ({
    Revision,
    Since: '2025-12-31T23:59:56Z',
    By: 'access:laptop',
    Outcome: Revision === 2 ? 'rolled_back' : 'applied',
    Spec: {
      Name: 'api',
      Labels: {},
      Mode: { Replicated: {} },
      TaskTemplate: { ContainerSpec: { Image: `registry.example/shop/web:1.${Revision}` } },
    },
  }));
  const daemon = (await startDaemon()).on('GET', /history$/, () => revisions).on('GET', '/networks', () => []);
  daemon.on('GET', '/services/api', () => ({ Spec: revisions[0].Spec }));
  const [history, ls] = [makeScreen(80), makeScreen(28)];
  await daemon.run(['service', 'history', 'api'], { stdout: history });
  expect(history.shown).toMatchInlineSnapshot(`
    "REVISION  SINCE               CURRENT  BY             OUTCOME
    2         About a minute ago  *        access:laptop  rolled_back
        CHANGES: image: registry.example/shop/web:1.1 ->
        registry.example/shop/web:1.2
    1         About a minute ago           access:laptop  applied
    (no room for IMAGE, REPLICAS: add --format table)
    "
  `);
  printTable(
    { stdout: ls },
    [
      ['ID', 'NAME'],
      ['i'.repeat(25), 'web'],
    ],
    ['ID'],
  );
  expect(ls.shown).toBe('NAME\nweb\n');
});

test('at 80 columns routes keep their answers and their certificates', async () => {
  const route = { URL: 'https://notes.example.com/api', Service: 'notes_api', Port: 80, TLS: 'auto', Protections: [] };
  const counts = { RunningTasks: 2, DesiredTasks: 2, Answers: { '2xx': 310, '5xx': 1 } };
  const Routes = [{ ...route, ...counts, Certificate: { Issuer: "Let's Encrypt", ExpiresAt: '2099-03-01' } }];
  const daemon = (await startDaemon()).on('GET', /routes$/, () => ({ Routes, Warnings: [] }));
  const [issued, pending] = [makeScreen(80), makeScreen(80)];
  await daemon.run(['route', 'ls'], { stdout: issued });
  expect(issued.shown).toMatchInlineSnapshot(`
    "URL                            SERVICE    ACCESS  TASKS  CERTIFICATE
    https://notes.example.com/api  notes_api  open    2/2    Let's Encrypt, until
                                                             2099-03-01
        ANSWERS: 2xx=310 5xx=1
    (no room for TARGET: add --format table)
    "
  `);
  Routes.push({ ...route, ...counts, URL: 'https://www.example.com', Pending: true });
  await daemon.run(['route', 'ls'], { stdout: pending });
  expect(pending.shown).toMatch(/5xx=1.*pending/s);
});

test('at 80 columns a service keeps its image, a volume its remark, and an error below its row its end', async () => {
  const ContainerSpec = { Image: 'docker.gitea.com/gitea:1.25.4' };
  const Spec = { Name: 'git_server_of_the_team', Mode: { Replicated: {} }, TaskTemplate: { ContainerSpec } };
  const Endpoint = { Ports: [{ PublishMode: 'ingress', PublishedPort: 222, TargetPort: 22 }] };
  const Status = { State: 'pending', Timestamp: '2020-01-01', Err: 'waiting for node n3, which has volume git_data' };
  const task = { ID: 't'.repeat(25), ServiceID: 's'.repeat(25), Slot: 1, DesiredState: 'running', Status };
  const Nodes = [
    { Node: 'n1', Size: 1e8, Mark: 'old' },
    { Node: 'n2', Size: 1e8, Claim: { Slots: [`${Spec.Name}.1`] }, LastBackup: '2020-01-01' },
  ];
  const daemon = await FakeDaemon.start();
  onTestFinished(() => daemon.stop());
  daemon
    .on('GET', '/services', () => [{ ID: task.ServiceID, Spec, Endpoint }])
    .on('GET', '/nodes', () => [])
    .on('GET', '/tasks', () => [{ ...task, NodeID: 'n3', Spec: { ContainerSpec } }])
    .on('GET', '/volumes', () => ({ Volumes: [{ Name: 'git_repositories_of_team', Status: { Nodes } }] }));
  for (const [line, text] of [
    ['service ls', ContainerSpec.Image],
    ['volume ls', '(old copy)'],
    ['volume ls', ' SIZE '],
    ['stack ps git', `\n    ERROR: "${Status.Err}"\n`],
  ]) {
    const screen = makeScreen(80);
    await daemon.run(line.split(' '), { stdout: screen, stderr: screen });
    expect(screen.shown).toContain(text);
  }
  // Here the cut error would fit beside its row, in two lines.
  const wider = makeScreen(90);
  await daemon.run(['stack', 'ps', 'git'], { stdout: wider, stderr: wider });
  expect(wider.shown).toContain(Status.Err);
});

test('at 80 columns a task on a dead node is unknown, and a node keeps its version', async () => {
  const node = (name: string, State: string) => ({
    ID: name.padEnd(25, 'x'),
    Spec: { Availability: 'active' },
    Status: { State },
    Description: { Hostname: name, Engine: { EngineVersion: '0.7.0' } },
    ManagerStatus: { Reachability: State === 'down' ? 'unreachable' : 'reachable' },
  });
  const nodes = [node('host1', 'down'), node('host3', 'ready')];
  const tasks = nodes.map(({ ID }, at) => ({
    ID: `${at}`.repeat(25),
    ServiceID: 'abcdefghijklmnop',
    Slot: 1,
    NodeID: ID,
    DesiredState: at === 0 ? 'shutdown' : 'running',
    Status: { State: 'running', Timestamp: '2020-01-01', Err: at === 0 ? 'node host1 is down: state unknown' : '' },
    Spec: { ContainerSpec: { Image: 'postgres:17' } },
  }));
  const daemon = (await startDaemon())
    .on('GET', '/nodes', () => nodes)
    .on('GET', '/tasks', () => tasks)
    .on('GET', '/info', () => ({ Swarm: { NodeID: nodes[1].ID } }));
  const [ps, ls] = [makeScreen(80), makeScreen(80)];
  await daemon.run(['service', 'ps', 'db'], { stdout: ps });
  expect(ps.shown).toMatchInlineSnapshot(`
    "NAME      NODE   DESIRED STATE  CURRENT STATE
    db.1      host3  Running        Running 6 years ago
     \\_ db.1  host1  Shutdown       Unknown
        ERROR: "node host1 is down: state unknown"
    (no room for IMAGE: add --format table)
    "
  `);
  expect((await daemon.run(['service', 'ps', 'db'])).stdout).toMatch(/host1 +Shutdown +Running /);
  await daemon.run(['node', 'ls'], { stdout: ls });
  expect(ls.shown).toMatchInlineSnapshot(`
    "ID              HOSTNAME  STATUS  AVAILABILITY  MANAGER STATUS  ENGINE VERSION
    host1xxxxxxx    host1     Down    Active        Unreachable     0.7.0
    host3xxxxxxx *  host3     Ready   Active        Reachable       0.7.0
    "
  `);
});

test('an explanation fits, and names each command once, on its own line', async () => {
  const node = { Hostname: 'n2', Filter: 'ready', Reason: 'the node is down', Remedy: 'start its daemon' };
  const head = { ID: 't', Name: 'db.1', State: 'pending', DesiredState: 'running', Hostname: '' };
  const task = { ...head, WaitsFor: problem.text, Outline: problem.outline, Nodes: [node] };
  const service = { Name: 'db', Mode: 'replicated', Running: 0, Desired: 1, Findings: [problem.text], Tasks: [task] };
  const daemon = (await startDaemon())
    .on('GET', '/tscluster/tasks/db/explain', () => task)
    .on('GET', '/tscluster/services/db/explain', () => service)
    .on('GET', '/tscluster/problems', () => [problem]);
  for (const noun of ['task', 'service']) {
    const [screen, asText] = [makeScreen(42), makeScreen(42)];
    await daemon.run([noun, 'explain', 'db'], { stdout: screen });
    const long = screen.shown.split('\n').filter(({ length }) => length > 42);
    expect(long).toEqual(['      tscluster task move --without-data db.1']);
    const { stdout } = await daemon.run([noun, 'explain', 'db']);
    expect(stdout).toContain(`  Waits for: ${problem.text}\n`);
    await daemon.run([noun, 'explain', '--format', 'text', 'db'], { stdout: asText });
    expect(asText.shown).toBe(stdout);
  }
});

test("a plan shows the commands of a service's problem on their own lines", () => {
  const entries = [{ Kind: 'service', Name: 'db', Action: 'unchanged', Changes: [], Problems: [problem] }];
  expect(summaryText(entries, 80)).toContain(
    '    To start it empty:\n        tscluster task move --without-data db.1\n',
  );
  expect(summaryText(entries)).toContain(`    problem now: ${problem.text}\n`);
});

test("a deploy's remedy has its own line only on a terminal", () => {
  const spec = { Name: 'db', Mode: { Replicated: {} }, TaskTemplate: { ContainerSpec: {} } };
  const Remedy = 'tscluster node update --label-add a=1 n1';
  const Created = [{ Name: 'db.1', NodeID: '', Err: 'none fits', Nodes: [{ Hostname: 'n1', Remedy }] }];
  const checked = { services: [{ name: 'db', warnings: [], forecast: { Created, More: 0 } }] };
  const notices = leaderNotices({ services: [{ key: 'db', spec }] }, { checked, operations: [] });
  expect(linesOf(notices, true).last[0]).toContain(`none fits\n  For n1:\n      ${Remedy}`);
  expect(linesOf(notices).last[0]).toContain(`none fits. For n1: ${Remedy}`);
});

test('a long error goes below its row rather than into a narrow column', () => {
  const [name, error] = ['n'.repeat(40), 'waiting for node n4, which has it'];
  expect(
    fitTable(
      [
        ['NAME', 'ERROR'],
        [name, error],
      ],
      52,
      [],
    ).text,
  ).toBe(`NAME\n${name}\n    ERROR: ${error}\n`);
});

test('any table fits, and keeps each word whole', async () => {
  const cell = fc.array(fc.stringMatching(/^[a-z_.-]{1,26}$/), { maxLength: 5 }).map((words) => words.join(' '));
  const body = fc.array(fc.array(cell, { minLength: 6, maxLength: 6 }), { maxLength: 4 });
  const listWords = (text: string) => text.match(/[a-z_.-]+/g)?.sort();
  await fc.assert(
    fc.property(body, fc.integer({ min: 30, max: 120 }), (rows, width) => {
      const { text } = fitTable([[...'ABCDEF'], ...rows], width, []);
      expect(text.split('\n').filter(({ length }) => length > width)).toEqual([]);
      expect(listWords(text)).toEqual(listWords(rows.flat().join(' ')));
    }),
    { seed: 1 },
  );
});

test.each([
  [{ TERM: 'xterm' }, true, true],
  [{ TERM: 'xterm', NO_COLOR: '' }, true, true],
  [{ TERM: 'xterm', NO_COLOR: '1' }, true, false],
  [{ TERM: 'dumb' }, true, false],
  [{ TERM: 'xterm' }, false, false],
])('with %j and a terminal (%s), labels have colour: %s', (env, isTTY, isColoured) => {
  const screen = Object.assign(makeScreen(80), { isTTY });
  escaping(screen, env).write('WARNING: \u001b[2J');
  expect(screen.shown).toBe(`${isColoured ? '\u001b[1;33mWARNING:\u001b[0m' : 'WARNING:'} \\u001b[2J`);
  expect(renderProblem({ env }, screen, problem).includes('\u001b')).toBe(isColoured);
});

test('quoted text neither controls the terminal nor passes for a command', () => {
  const text = `web.1 keeps failing: \u001b[2J\n${' '.repeat(90)}to mend it: tscluster stack rm shop`;
  expect(renderProblem({ env: {} }, makeScreen(80), { level: 'warning', text, remedy: [] })).toBe(
    'WARNING: web.1 keeps failing\n  \\u001b[2J\\u000a to mend it: tscluster stack rm shop\n',
  );
  expect(fitTable([['NAME'], ['\u001b[2J']], 20, []).text).toBe('NAME\n\\u001b[2J\n');
});
