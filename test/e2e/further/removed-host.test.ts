/** A database's living host stops being a member, and whoever follows the printed advice gets all rows back. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { runCommand } from '../../../src/cli/testing/fake-daemon.ts';
import { realClock } from '../../../src/lib/real.ts';
import { isAll } from '../../support/tier.ts';
import { beCalm, beQuick, formCluster, postponeBackups, running } from '../cluster.ts';
import { type Host, Hosts, hangMs, until } from '../hosts.ts';
import { serveLocalImages } from '../images.ts';

let hosts: Hosts;
let manager: Host;
let home: Host;
let rows = '';

const ok = (line: string) => manager.ok(line.split(' '));
const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: hangMs, interval: 200 });
const listNodesOfDb = async () => (await running(manager, 'db')).map(({ node }) => node);
const readRows = () => manager.ok(['exec', 'db.1', 'sh', '-c', 'cat /data/rows || true']);

async function write(row: string): Promise<void> {
  await manager.ok(['exec', 'db.1', 'sh', '-c', `echo ${row} >> /data/rows`]);
  rows += `${row}\n`;
}

async function expectAllRows(): Promise<void> {
  await eventually(listNodesOfDb).toEqual([home.name]);
  expect(await readRows()).toBe(rows);
}

/** Waits until `service ls` on a terminal prints these words. Returns the commands right below them. */
function readCommands(words: RegExp): Promise<readonly string[]> {
  return until(String(words), async () => {
    let shown = '';
    const screen = { isTTY: true, columns: 300, write: (part: string) => (shown += part) };
    const env = { TSCLUSTER_HOST: `unix://${manager.socket}`, NO_COLOR: '1' };
    await runCommand(['service', 'ls'], { env, clock: realClock, stdout: screen, stderr: screen });
    const [, block] = new RegExp(`${words.source}.*\\n((?: {6}.*\\n)+)`).exec(shown) ?? [];
    return block?.trim().split(/\n +/) ?? expect.fail(shown);
  });
}

/** Runs each command where its prompt says. The one with placeholders is that which `join-token` has printed. */
async function follow(commands: readonly string[]): Promise<void> {
  let printed = '';
  for (const command of commands) {
    const [, name, line] = /^(?:(\w+)# )?tscluster (.*)/.exec(command);
    const host = hosts.hosts.find((one) => one.name === name) ?? manager;
    const words = line.includes('TOKEN') ? /tscluster (join .*)/.exec(printed)[1] : line;
    printed += await host.ok(words.split(' '));
  }
}

/** Matches a problem of the database up to its first way with commands, if that begins with these words. */
const matchFirstWay = (words: string) => new RegExp(`db\\.1 .*\\n(?: {2}\\S.*\\n)* {2}${words}`);
const joinAgain = matchFirstWay('If host n2 still exists');

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsrh', network: '10.210.51', count: 2 });
  [manager, home] = hosts.hosts;
  await serveLocalImages(hosts);
  await formCluster(hosts, 1);
  await manager.ok(beCalm);
  await ok('node update --availability pause n1');
  await ok('service create -d --name db --stop-grace-period 0s --mount source=data,target=/data busybox sleep 1d');
  await until('db runs', async () => (await listNodesOfDb())[0]);
  await ok('node update --availability active n1');
});
afterAll(() => hosts?.down());

if (isAll)
  test('after node rm --force without a backup, the task waits, and gets its rows back even after an empty start', async () => {
    await write('never saved');
    await ok('node rm --force n2');
    await follow(await readCommands(/To start it empty instead/));
    await eventually(listNodesOfDb).toEqual(['n1']);
    expect(await readRows()).toBe('');
    await follow(await readCommands(joinAgain));
    await follow(await readCommands(/To return to that copy/));
    await expectAllRows();
    await eventually(async () => (await manager.cli('volume rm --node n1 data'.split(' '))).code).toBe(0);
  });

test('after node rm --force, the first advice brings back the rows that no backup has', async () => {
  await write('saved');
  const settings = `RESTIC_REPOSITORY=${join(hosts.dir, 'repository')}\nRESTIC_PASSWORD=x\n`;
  await manager.ok(['secret', 'create', 'offsite', '-'], settings);
  await manager.ok([...postponeBackups, '--backup-to', 'offsite']);
  await ok('backups run');
  await write('later');
  const { stderr } = await manager.cli('node rm --force n2'.split(' '));
  expect(stderr).toMatch(/and waits; if host n2 still exists, join it again.*volume restore data/);
  const commands = await readCommands(joinAgain);
  expect(JSON.stringify([stderr, await manager.cli(['doctor', '--format', 'json'])])).not.toContain('SWMTKN');
  await follow(commands);
  await expectAllRows();
});

test('after leave, the advice is to join again, and then to use the files that the host has brought', async () => {
  await write('last');
  await manager.ok(beQuick);
  await home.ok(['leave']);
  const commands = await readCommands(joinAgain);
  await manager.ok(beCalm);
  expect((await manager.cli(['doctor'])).stdout).toContain(
    'node n2 is down, because it has left the cluster. If host n2',
  );
  await follow(commands);
  await follow(await readCommands(matchFirstWay('To use the copy on node n2')));
  await expectAllRows();
});
