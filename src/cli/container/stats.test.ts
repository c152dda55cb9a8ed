import { expect, onTestFinished, test } from 'vitest';
import { FakeDaemon, fail } from '../testing/fake-daemon.ts';

test('with a manager of 0.8.0, stats follows more containers than a client has connections, new ones too', async () => {
  const daemon = await FakeDaemon.start();
  onTestFinished(() => daemon.stop());
  let round = 0;
  daemon.on('GET', '/containers/json', () =>
    ++round > 3 ? fail(500, 'the end') : Array.from({ length: 20 + round }, (_, at) => ({ Id: `c${at}` })),
  );
  daemon.on('GET', /^\/containers\/\w+\/stats$/, ({ path }) => {
    const [, , id] = path.split('/');
    const cpu = { cpu_usage: { total_usage: round ** 2 }, system_cpu_usage: round * 100 };
    return { id, name: id, cpu_stats: cpu, memory_stats: {}, pids_stats: {}, blkio_stats: {} };
  });
  const { stdout } = await daemon.run(['stats', '--format', '{{.Name}} {{.CPUPerc}}']);
  expect(stdout.match(/^c2\d .*/gm)).toEqual(['c20 3.00%', 'c21 0.00%', 'c20 5.00%', 'c21 5.00%', 'c22 0.00%']);
});

test('a round of stats is one request, and a node that is missing fails the command', async () => {
  const daemon = await FakeDaemon.start();
  onTestFinished(() => daemon.stop());
  let round = 0;
  daemon.on('GET', '/tscluster/containers/stats', () => {
    round += 1;
    const cpu_stats = { cpu_usage: { total_usage: round ** 2 }, system_cpu_usage: round * 100 };
    const Stats = ['b', 'a'].map((id) => ({
      id,
      name: id,
      cpu_stats,
      memory_stats: {},
      pids_stats: {},
      blkio_stats: {},
    }));
    return { Stats, Errors: ['node n2 does not answer'] };
  });
  expect(await daemon.run(['stats', '--no-stream', '--format', '{{.Name}} {{.CPUPerc}}'])).toEqual({
    code: 1,
    stdout: 'a 3.00%\nb 3.00%\n',
    stderr: 'Error response from daemon: node n2 does not answer\n',
  });
  expect(daemon.requests).toHaveLength(2);
});
