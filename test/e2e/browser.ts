/** The dashboard in a real Chromium. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type Browser, chromium, type Locator, type Page } from 'playwright-core';
import { findProgram } from '../../src/worker/system/programs.ts';
import { hangMs, projectDir, tscluster } from './hosts.ts';

const executablePath = findProgram('chromium') ?? '';

/** Says so on standard error when there is none. */
export function hasBrowser(): boolean {
  if (executablePath === '') process.stderr.write('SKIPPED: the dashboard needs a browser: apt-get install chromium\n');
  return executablePath !== '';
}

export function launchBrowser(flags: readonly string[] = []): Promise<Browser> {
  // Debian's launcher is a script, which needs the ordinary PATH.
  const env = { ...process.env, PATH: '/usr/bin:/bin', CHROMIUM: executablePath };
  return chromium.launch({
    executablePath: process.platform === 'linux' ? join(projectDir, 'test/e2e/steady-chromium') : executablePath,
    env,
    timeout: hangMs,
    args: ['--disable-gpu', '--disable-lcd-text', '--font-render-hinting=none', ...flags],
  });
}

/**
 * A page with a profile of its own. `errors` gets exceptions and violations of the content policy.
 */
export async function newPage(browser: Browser, errors: string[] = []): Promise<Page> {
  const page = await browser.newPage({ viewport: { width: 1280, height: 720 } });
  // Below the limit of a test, so that a failure says what the page lacked.
  page.setDefaultTimeout(100_000);
  page.on('pageerror', (error) => errors.push(error.message));
  page.on('console', (message) => /Content.Security.Policy/.test(message.text()) && errors.push(message.text()));
  return page;
}

/** Runs `tscluster dashboard`. */
export async function startDashboard(socket: string, flags: readonly string[] = []) {
  const child = spawn(process.execPath, [tscluster, ...flags, 'dashboard'], {
    env: { ...process.env, TSCLUSTER_HOST: `unix://${socket}` },
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const nextLink = async (): Promise<string> => {
    const line = await lines.next();
    if (line.done) throw new Error('tscluster dashboard ended without a link');
    return /http:\S+/.exec(line.value)?.[0] ?? nextLink();
  };
  return { child, link: await nextLink(), nextLink };
}

export function sees(within: Page | Locator, text: string | RegExp): Promise<void> {
  return within.getByText(text).first().waitFor();
}

/** Finds the control as a screen reader does, by its role and name. */
export function click(within: Page | Locator, role: 'button' | 'link', name: string): Promise<void> {
  return within.getByRole(role, { name, exact: true }).first().click();
}

export function region(page: Page, name: string): Locator {
  return page.getByRole('region', { name, exact: true });
}

/** Goes to an object with the keyboard alone. */
export async function visit(page: Page, name: string): Promise<void> {
  await page.getByRole('main').press('/');
  await page.getByRole('combobox', { name: 'Search' }).fill(name);
  await sees(page.getByRole('option'), name);
  await page.keyboard.press('Enter');
  await page.getByRole('heading', { name, exact: true }).waitFor();
}

/** Into `.cache/screenshots`, for people to look at. */
export async function screenshot(page: Page, name: string): Promise<void> {
  await page.mouse.move(0, 0);
  await page.screenshot({ path: join(projectDir, `.cache/screenshots/${name}.png`), caret: 'initial' });
}
