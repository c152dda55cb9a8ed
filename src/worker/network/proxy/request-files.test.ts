import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { silentLog } from '../../../lib/log.ts';
import { realClock } from '../../../lib/real.ts';
import { PastFolder } from '../../logs/past/folder.ts';
import { getEnd, logOf, parseRequest } from './log.ts';
import { chooseGroup, RequestFiles } from './request-files.ts';

async function openFiles(): Promise<RequestFiles> {
  const directory = mkdtempSync(join(tmpdir(), 'tsc-requests-'));
  const measureDisk = async () => ({ freeBytes: 1e10, totalBytes: 1e10 });
  const folder = new PastFolder({ directory, clock: realClock, log: silentLog, measureDisk });
  await folder.open();
  onTestFinished(async () => {
    await folder.close();
    rmSync(directory, { recursive: true });
  });
  return new RequestFiles(folder);
}

test.each([
  ['all time out', () => '30000 504', 1],
  ['the first end last', (at) => `${at < 2_000 ? 60_000 : 5} 504`, 1],
  ['they lie in all groups', (at) => ['5 200', '9000 200', '30000 504'][at % 3], 1],
  ['they are stored twice', () => '5 200', 2],
])('the pages of a cut answer have each request once, if %s', async (_, describeEnd, copies) => {
  const files = await openFiles();
  const since = Date.now() - 600_000;
  const requests = Array.from(
    { length: 3_500 },
    (_, at) => `1.${at} last ${since + 10 * at} ${describeEnd(at)} -- t1:80 192.0.2.1 a.test GET /${at}`,
  ).flatMap(parseRequest);
  for (const request of requests.toSorted((a, b) => getEnd(a) - getEnd(b)))
    for (let copy = 0; copy < copies; copy++) files.add(chooseGroup(request), request);
  const paths: string[] = [];
  const query = { since, until: Infinity };
  for (let page = 0; page < 4; page++) {
    const log = logOf('', query, await files.search(query));
    paths.unshift(...log.requests.map(({ path }) => path));
    query.until = log.cutAt;
  }
  expect(paths).toEqual(requests.map(({ path }) => path));
  expect(query.until).toBeUndefined();
});
