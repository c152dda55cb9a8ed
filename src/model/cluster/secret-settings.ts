/** The settings of the cluster that name a secret, and the content that each expects. */

import { parseResticEnv } from '../backups/restic-env.ts';
import { backupSettings } from '../backups/settings.ts';
import type { Secret } from '../objects.ts';
import { externalAccountIn } from '../routes/routing.ts';
import { routeSettings } from '../routes/settings.ts';
import { secretText } from '../secret.ts';
import type { Label } from '../values/label.ts';
import { notifySettings, readUrl } from './notify.ts';

export interface SecretSetting {
  readonly flag: string;
  readonly purpose: string;
  readonly label: Label<string>;
  readonly form: string;
  /**
   * Parses the secret's content. Returns undefined or throws if the content does not have the
   * expected `form`.
   */
  readonly parse: (secret: Pick<Secret, 'spec'>) => unknown;
}

const url = { form: 'one URL that begins with https:// or http://', parse: readUrl };

export const secretSettings: readonly SecretSetting[] = [
  {
    flag: '--acme-eab',
    purpose: 'certificates',
    label: routeSettings.acmeEab,
    form: 'one line KEY_ID:HMAC_KEY',
    parse: externalAccountIn,
  },
  { flag: '--notify', purpose: 'notifications', label: notifySettings.notify, ...url },
  { flag: '--notify-ping', purpose: 'the ping', label: notifySettings.notifyPing, ...url },
  {
    flag: '--backup-to',
    purpose: 'backups',
    label: backupSettings.backupTo,
    form: "a file of restic's variables",
    parse: (secret) => parseResticEnv(secretText(secret), `secret ${secret.spec.Name}`),
  },
];
