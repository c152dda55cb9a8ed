/** The package's systemd unit, as `init` and `join` use it. */
import { spawnSync } from 'node:child_process';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { ClusterError } from '../../lib/errors.ts';
import { isPackaged } from '../../lib/installation.ts';
import { type Variables, withVariables } from './settings.ts';

/**
 * The file of settings on trial, which the unit reads after `daemon.env`. The file lies in memory,
 * so no reboot meets untried settings.
 */
const trialPath = '/run/tscluster-trial.env';

export function hasUnit(): boolean {
  return isPackaged && existsSync('/run/systemd/system');
}

/**
 * Restarts the unit with `trial` on top of its settings, and enables it. Returns when the daemon
 * answers. If it does not start, the unit returns to its settings, and this throws the daemon's
 * log.
 */
export function restartUnit(trial: Variables): void {
  const since = `--since=@${Date.now() / 1000}`;
  const ignore = () => {};
  process.on('SIGINT', ignore); // Ctrl-C ends systemctl, and this function still cleans up
  writeFileSync(trialPath, withVariables('', trial), { mode: 0o600 });
  const { status, stderr } = systemctl('restart');
  rmSync(trialPath, { force: true });
  process.off('SIGINT', ignore);
  if (status === 0) return void systemctl('enable');
  const log = spawnSync('journalctl', ['-qt', 'tscluster', '-n50', '-ocat', since], { encoding: 'utf8' }).stdout;
  if (Object.keys(trial).length > 0) systemctl('restart');
  // systemd may already have restarted the daemon with its old settings, which logs after the
  // error.
  const problems = `${log ?? ''}`.split('\n').filter((line) => line !== '' && !/^\S+ (info|debug) /.test(line));
  const reason = problems.slice(-5).join('\n  ') || `${stderr}`.trim();
  throw new ClusterError(
    'failed_precondition',
    `the daemon did not start, and no setting was saved. From journalctl -u tscluster:\n  ${reason}`,
  );
}

function systemctl(verb: string) {
  return spawnSync('systemctl', [verb, 'tscluster.service'], { encoding: 'utf8' });
}
