/** "On this machine" of docs/install.md, and the sections that it leads to, on a bare Debian 12. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { pids } from './checks.ts';
import { Guest } from './guest.ts';
import { Reader, stepsOf } from './guide.ts';

const guest = new Guest(4, 12);

/** Types a line in the clone of a user with sudo, and answers apt's question. */
const type = (line: string) => guest.sh('line=$(cat); su --login debian --command "$line" <<<y', line);

beforeAll(() => guest.create('ufw', [], 'bare'));
afterAll(() => guest.destroy());

test('each command works at its first try, and the last one shows the page', async () => {
  const [packaging, ...lines] = stepsOf('On this machine, without SSH', 'install').map(({ line }) => line);
  // A guest cannot reach npm's registry, so its package was built outside. `releases/npm` runs this line.
  expect(packaging).toBe('npm run package');
  await guest.copyPackage();
  await guest.sh('install -D -m 644 -t ~debian/release *.deb');
  let printed = '';
  for (const line of lines) printed = await type(line);
  expect(printed).toContain('Welcome to nginx!');
  expect(await pids(guest)).toHaveLength(3);
  // That section opens no port, which only further nodes need.
  expect((await guest.cli(['node', 'ls'])).stderr.trim().split('\n')).toEqual(
    ['tcp/2377', 'udp/2377'].map((port) => expect.stringContaining(`ufw blocks ${port}`)),
  );
});

test("the tutorial's stack runs there", async () => {
  await new Reader([guest]).follow(stepsOf('Deploy a stack').map((step) => ({ ...step, host: guest.name })));
  expect(await pids(guest)).toHaveLength(5);
});

test('uninstalling leaves no container, data or rule', async () => {
  for (const { line } of stepsOf('Uninstalling', 'install')) await guest.sh(line.replace('host1', guest.name), 'y\n');
  expect(await pids(guest)).toEqual([]);
  expect(await guest.sh('ls /var/lib /usr/bin; nft list ruleset')).not.toMatch(/tscluster/i);
});
