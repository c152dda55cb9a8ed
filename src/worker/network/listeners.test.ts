import { expect, test } from 'vitest';
import { parseListeners, readListeners } from './listeners.ts';

test("a table gives each listener once, without connections, the cluster's resolver or a cut row", () => {
  const any = '0'.repeat(32);
  const table = `  sl  local_address rem_address   st tx_queue rx_queue
   0: 0100007F:0050 00000000:0000 0A 00000000:00000000
   1: 0100007F:0050 00000000:0000 0A 00000000:00000000
   2: 0B00007F:0035 00000000:0000 0A 00000000:00000000
   3: 0300000A:9C40 0400000A:1538 01 00000000:00000000
   0: 00000000000000000000000001000000:1435 ${any}:0000 0A 00000000:00000000
   1: 0000000000000000FFFF00000300000A:1F90 ${any}:0000 0A 00000000:00000000
   2: ${any}:00`;
  expect(parseListeners(table)).toEqual([
    { address: '127.0.0.1', port: 80 },
    { address: '::1', port: 5173 },
    { address: '10.0.0.3', port: 8080 },
  ]);
});

test('a task without a process has none', async () => {
  expect(await readListeners(0)).toEqual([]);
});
