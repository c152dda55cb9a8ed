import { expect, onTestFinished, test } from 'vitest';
import { FakeDaemon, fail } from '../testing/fake-daemon.ts';

test('stats follows more containers than a client has connections, new ones too, in the given format', async () => {
  const daemon = await FakeDaemon.start();
  onTestFinished(() => daemon.stop());
  let round = 0;
  daemon.on('GET', '/containers/json', () =>
    ++round > 3 ? fail(500, 'the end') : Array.from({ length: 20 + round }, (_, at) => ({ Id: `c${at}` })),
  );
  daemon.on('GET', /stats$/, ({ path }) => {
    const [, , id] = path.split('/');
    const cpu = { cpu_usage: { total_usage: round ** 2 }, system_cpu_usage: round * 100 };
    return { id, name: id, cpu_stats: cpu, memory_stats: {}, pids_stats: {}, blkio_stats: {} };
  });
  const { stdout } = await daemon.run(['stats', '--format', '{{.Name}} {{.CPUPerc}}']);
  expect(stdout.match(/^c2\d .*/gm)).toEqual(['c20 3.00%', 'c21 0.00%', 'c20 5.00%', 'c21 5.00%', 'c22 0.00%']);
});
