/** `tscluster doctor` on `tscluster dev`, whose managers are real. */
import { afterEach, expect, test } from 'vitest';
import { DevHosts } from '../../e2e/dev.ts';
import { until } from '../../e2e/hosts.ts';

let dev: DevHosts | undefined;

afterEach(() => dev?.down('SIGKILL'));

test('it is clean and says what is simulated, then finds a lost node, then the lost quorum', async () => {
  dev = await DevHosts.up(3);
  const first = dev.hosts[0] ?? expect.fail();
  const saying = (text: string) =>
    until(text, async () => {
      const result = await first.cli(['doctor']);
      return result.stdout.includes(text) ? result : undefined;
    });
  expect(await first.ok(['doctor'])).toMatch(/networks of n1, n2 and n3: they are simulated.*No problems found\.\n$/s);
  expect(await first.cli(['doctor', '--format', 'yaml'])).toMatchObject({
    stdout: '',
    stderr: expect.stringContaining('text, json'),
  });
  await first.ok(['dev', 'stop', 'n3']);
  const lost = await saying('[nodes] node n3 is down');
  expect(lost).toMatchObject({ code: 1, stderr: '1 problem found.\n' });
  expect(lost.stdout).toContain('\n  n3# systemctl start tscluster\n');
  await first.ok(['dev', 'stop', 'n2']);
  const { code, stdout } = await saying('[quorum] n1 knows no leader');
  expect([code, stdout]).toEqual([1, expect.stringContaining('\n  n1# tscluster recover\n')]);
});
