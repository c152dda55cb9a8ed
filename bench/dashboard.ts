/** The size of the dashboard's page, and what it costs Chromium at 300 nodes and 5,000 tasks. */
import { gzipSync } from 'node:zlib';
import { readAssets } from '../src/dashboard/assets.ts';
import { hasBrowser, launchBrowser, newPage } from '../test/e2e/browser.ts';
import { drawn, largeDashboard } from '../test/e2e/large-dashboard.ts';

const rounds = 5;
const changes = 10;

for (const [path, { text }] of await readAssets()) {
  console.log(`${path.padEnd(24)}${Buffer.byteLength(text)} bytes, ${gzipSync(text).length} with gzip`);
}
if (!hasBrowser()) process.exit(1);
const browser = await launchBrowser();
const results = [];
for (let round = 0; round < rounds; round++) results.push(await measure());
await browser.close();
console.table(results);

async function measure() {
  const { dashboard, fail } = await largeDashboard();
  const page = await newPage(browser);
  const session = await page.context().newCDPSession(page);
  await session.send('Performance.enable', { timeDomain: 'threadTicks' });
  const metric = async (wanted: string) =>
    (await session.send('Performance.getMetrics')).metrics.find(({ name }) => name === wanted)?.value ?? Number.NaN;
  await page.goto(dashboard.newLink(), { waitUntil: 'commit' });
  const firstMs = await drawn(page, '.node-card');
  const firstCpuS = await metric('TaskDuration');
  for (let at = 0; at < changes; at++) await fail(page, at);
  const result = {
    'first drawing, ms': Math.round(firstMs),
    'its main thread CPU, ms': Math.round(1000 * firstCpuS),
    'CPU of a change, ms': Math.round((1000 * ((await metric('TaskDuration')) - firstCpuS)) / changes),
    'heap, MB': Math.round((await metric('JSHeapUsedSize')) / 1e6),
  };
  await page.close();
  dashboard.close();
  return result;
}
