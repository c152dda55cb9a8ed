/** Runs shellcheck on the scripts that the client puts together, which no file holds. */
import { spawnSync } from 'node:child_process';
import {
  aptScript,
  asRoot,
  avoidIdleHaproxy,
  factsScript,
  installScript,
  installStagedScript,
  stageScript,
  stopScript,
  verifyScript,
} from '../src/cli/install/scripts.ts';
import { wrapper } from '../src/client/ssh/login.ts';
import { askpassScript } from '../src/client/ssh/prompts.ts';

const scripts = {
  asRoot: asRoot('true'),
  factsScript: factsScript('/socket'),
  aptScript: avoidIdleHaproxy(aptScript(1), '/note'),
  installScript: installScript('0'),
  installStagedScript: installStagedScript('0'),
  stageScript: stageScript('0'),
  stopScript: stopScript({ backup: '', hosts: {} }),
  verifyScript: verifyScript('0', 1),
  wrapper,
  askpassScript,
};
/** `eval` sets apt's paths. */
const excluded = 'SC2154';

for (const [name, input] of Object.entries(scripts)) {
  const args = ['--shell=dash', '--severity=warning', `--exclude=${excluded}`, '-'];
  if (spawnSync('shellcheck', args, { input, stdio: ['pipe', 'inherit', 'inherit'] }).status === 0) continue;
  console.error(`lint: shellcheck refuses ${name}`);
  process.exitCode = 1;
}
