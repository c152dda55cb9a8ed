/** Checks that keep a secret usable while a setting of the cluster names it. */

import { ClusterError, invalid } from '../../lib/errors.ts';
import { type SecretSetting, secretSettings } from '../../model/cluster/secret-settings.ts';
import type { Secret } from '../../model/objects.ts';
import type { Labels } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';

type Content = Pick<Secret, 'spec'>;

/** Refuses the cluster's next `labels` if a setting changes to a missing or unusable secret. */
export function checkSecretSettings(view: ClusterView, labels: Labels): void {
  for (const setting of secretSettings) {
    const name = labels[setting.label.name] ?? '';
    // A name with a slash is taken for a URL. The error must not repeat it, because such a URL is
    // as good as a password.
    if (name.includes('/'))
      throw invalid(`${setting.flag} takes the name of a secret: put the URL into one with "tscluster secret create"`);
    if (name !== '' && !settingsWith(view, name).includes(setting)) check(setting, secretNamed(view, name));
  }
}

export function checkSettingSecretUpdate(view: ClusterView, next: Content): void {
  for (const setting of settingsWith(view, next.spec.Name)) check(setting, next);
}

export function checkSettingSecretUnused(view: ClusterView, name: string): void {
  const [setting] = settingsWith(view, name);
  if (setting !== undefined)
    throw new ClusterError('failed_precondition', `secret '${name}' is in use by the setting ${setting.flag}`);
}

function settingsWith(view: ClusterView, secretName: string): readonly SecretSetting[] {
  return secretSettings.filter(({ label }) => label.read(view.cluster()?.spec.Labels) === secretName);
}

function check({ form, parse }: SecretSetting, secret: Content): void {
  if (parse(secret) === undefined) throw invalid(`secret ${secret.spec.Name} must be ${form}`);
}

export function secretNamed(view: ClusterView, name: string): Secret {
  const secret = view.secretByName(name);
  if (secret?.spec.Name !== name)
    throw invalid(`secret not found: ${name}: make it with "tscluster secret create ${name} FILE"`);
  if (secret.spec.Templating !== undefined) throw invalid(`secret ${name} is a template, which only a task can expand`);
  return secret;
}
