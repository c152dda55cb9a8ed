/** The settings of the cluster that name a secret, whose content has to stay usable. */

import { invalid } from '../../lib/errors.ts';
import { backupSettings } from '../../model/backup-settings.ts';
import { notifySettings, readUrl } from '../../model/notify.ts';
import type { Secret } from '../../model/objects.ts';
import { parseResticEnv } from '../../model/restic-env.ts';
import { routeSettings } from '../../model/route-settings.ts';
import { externalAccountIn, secretText } from '../../model/routing.ts';
import type { Labels } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';

type Content = Pick<Secret, 'spec'>;

const url = { form: 'one URL that begins with https:// or http://', parse: readUrl };
const settings = [
  { flag: '--acme-eab', label: routeSettings.acmeEab, form: 'one line KEY_ID:HMAC_KEY', parse: externalAccountIn },
  { flag: '--notify', label: notifySettings.notify, ...url },
  { flag: '--notify-ping', label: notifySettings.notifyPing, ...url },
  {
    flag: '--backup-to',
    label: backupSettings.backupTo,
    form: "a file of restic's variables",
    parse: (secret: Content) => parseResticEnv(secretText(secret), `secret ${secret.spec.Name}`),
  },
];

type Setting = (typeof settings)[number];

/** Refuses the cluster's next `labels` if a setting changes to a missing or unusable secret. */
export function checkSecretSettings(view: ClusterView, labels: Labels): void {
  for (const setting of settings) {
    const name = labels[setting.label.name] ?? '';
    // The answer must not repeat it, because it is as good as a password.
    if (name.includes('/'))
      throw invalid(`${setting.flag} takes the name of a secret: put the URL into one with "tscluster secret create"`);
    if (name !== '' && !settingsWith(view, name).includes(setting)) check(setting, secretNamed(view, name));
  }
}

export function checkSettingSecretUpdate(view: ClusterView, next: Content): void {
  for (const setting of settingsWith(view, next.spec.Name)) check(setting, next);
}

export function settingsWith(view: ClusterView, secretName: string): readonly Setting[] {
  return settings.filter(({ label }) => label.read(view.cluster()?.spec.Labels) === secretName);
}

function check({ form, parse }: Setting, secret: Content): void {
  if (parse(secret) === undefined) throw invalid(`secret ${secret.spec.Name} must be ${form}`);
}

export function secretNamed(view: ClusterView, name: string): Secret {
  const secret = view.secretByName(name);
  if (secret?.spec.Name !== name)
    throw invalid(`secret not found: ${name}: make it with "tscluster secret create ${name} FILE"`);
  if (secret.spec.Templating !== undefined) throw invalid(`secret ${name} is a template, which only a task can expand`);
  return secret;
}
