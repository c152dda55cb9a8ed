import { expect, onTestFinished, test } from 'vitest';
import { FakeDaemon, fail } from '../testing/fake-daemon.ts';

test('stats follows the containers from round to round, new ones too', async () => {
  const daemon = await FakeDaemon.start();
  onTestFinished(() => daemon.stop());
  let round = 0;
  daemon.on('GET', '/tscluster/containers/stats', () => {
    if (++round > 3) return fail(500, 'the end');
    const cpu_stats = { cpu_usage: { total_usage: round ** 2 }, system_cpu_usage: round * 100 };
    const sample = (id: string) => ({ id, name: id, cpu_stats, memory_stats: {}, pids_stats: {}, blkio_stats: {} });
    return { Stats: Array.from({ length: 20 + round }, (_, at) => sample(`c${at}`)), Errors: [] };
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
