/**
 * Reads `restic.env`, the file with the address of a repository and its credentials. A shell should
 * read the same values, so that the file opens the repository without tscluster. A file that any
 * release has accepted keeps its meaning. No message quotes a line, since any line may hold a
 * password.
 */
import { invalid } from '../../lib/errors.ts';
import { secretText } from '../secret.ts';
import type { ClusterView } from '../view.ts';
import { backupSettings } from './settings.ts';

export type ResticEnv = Readonly<Record<string, string>> & { readonly RESTIC_REPOSITORY: string };

const known =
  /^(RESTIC_(REPOSITORY|PASSWORD|COMPRESSION|PACK_SIZE|CACERT|REST_\w+)|(AWS|AZURE|B2|GOOGLE|OS|RCLONE|ST)_\w+|(HTTPS?|NO)_PROXY)$/;
const assignment = /^(?:export\s+)?([A-Za-z_]\w*)=(.*)$/;
/**
 * Matches a value that a shell reads literally. A shell expands `~` at the start and also after a
 * colon. Curly quotes are refused, since they come from a word processor.
 */
const value = /^(?:'([^']*)'|"([^"$`\\]*)"|(?![~\u2018-\u201e]|\S*:~)([^\s'"$`\\;&|<>()]*))(?:\s+#.*)?$/;
const backends = /^(\/|(local):\/|(azure|b2|gs|rclone|rest|s3|sftp|swift):)/;
const charsMax = 16_384;

/** Reads a `restic.env`. `what` names the file or secret in errors. Errors: `invalid`. */
export function parseResticEnv(text: string, what: string): ResticEnv {
  const wrong = (why: string) => invalid(`${what} is no file of restic's variables: ${why}`);
  if (text.length > charsMax) throw wrong(`it has more than ${charsMax} characters`);
  const env: Record<string, string> = {};
  for (const [at, line] of text.split(/\r\n?|\n/).entries()) {
    if (/[\0\ufffd]/.test(line)) throw wrong(`line ${at + 1} is not UTF-8: save it as UTF-8`);
    if (/^\s*(#|$)/.test(line)) continue;
    const [, name, rest = ''] = assignment.exec(line.trim()) ?? [];
    if (name === undefined) throw wrong(`line ${at + 1} is not NAME=value`);
    if (!known.test(name))
      throw wrong(
        `line ${at + 1} sets a variable that is not passed on: use RESTIC_REPOSITORY, RESTIC_PASSWORD and those of the storage, such as AWS_ACCESS_KEY_ID`,
      );
    const found = value.exec(rest);
    if (found === null) throw wrong(`put the value of ${name} in line ${at + 1} in single quotes`);
    env[name] = found[1] ?? found[2] ?? found[3] ?? '';
  }
  const { RESTIC_REPOSITORY: address, RESTIC_PASSWORD: password } = env;
  if (!address || !password) throw wrong(`it lacks ${address ? 'RESTIC_PASSWORD' : 'RESTIC_REPOSITORY'}`);
  if (!backends.test(address))
    throw wrong('RESTIC_REPOSITORY must be an absolute path, or begin with its kind, such as s3:, sftp: or rest:');
  return { ...env, RESTIC_REPOSITORY: address };
}

/**
 * Returns the numbers of the lines that a shell reads differently: it keeps unusual spaces, and
 * bash expands braces after `export`.
 */
export function findLinesThatShellsMisread(text: string): readonly number[] {
  return text.split(/\r\n?|\n/).flatMap((line, at) => {
    const bare = line.replace(/'[^']*'|"[^"]*"|(^|[ \t])#.*/g, '');
    return /[^\S \t]|^\s*export\s.*\{.*(,|\.\.).*\}/.test(bare) ? at + 1 : [];
  });
}

/** Returns the name of the secret with the repository, or '' if no backups are set up. */
export function getBackupSecretName(view: ClusterView): string {
  return backupSettings.backupTo.read(view.cluster()?.spec.Labels);
}

/** Reads the repository's settings from its secret. Errors: `invalid`. */
export function readResticEnv(view: ClusterView, name = getBackupSecretName(view)): ResticEnv {
  if (name === '') throw invalid('no repository is set: use "tscluster update --backup-to SECRET"');
  const secret = view.secretByName(name);
  if (secret === undefined) throw invalid(`secret not found: ${name}`);
  return parseResticEnv(secretText(secret), `secret ${name}`);
}

/** Returns the repository's folder, or undefined if it is on a server. */
export function getLocalFolder({ RESTIC_REPOSITORY: address }: ResticEnv): string | undefined {
  return /^(?:local:)?(\/.*)$/.exec(address)?.[1];
}

/** Returns restic's name for the storage, such as `s3` or `local`. */
export function getStorageKind({ RESTIC_REPOSITORY: address }: ResticEnv): string {
  return /^(\w+):/.exec(address)?.[1] ?? 'local';
}

/** Returns the same settings in a form that restic 0.14 reads too. */
export function adaptToOldRestic(env: ResticEnv): ResticEnv {
  const { RESTIC_CACERT: files, RESTIC_REST_USERNAME: user = '', RESTIC_REST_PASSWORD: password = '' } = env;
  const login = user + password === '' ? '' : `${encodeURIComponent(user)}:${encodeURIComponent(password)}@`;
  return {
    ...env,
    RESTIC_REPOSITORY: env.RESTIC_REPOSITORY.replace(/^rest:\w+:\/\/(?![^/]*@)/, (start) => start + login),
    // `--cacert` would drop the system's authorities, on which a repository may work today.
    ...(files && { SSL_CERT_FILE: files.replace(/,.*/, '') }),
  };
}

/**
 * Hides the credentials in a text. A short password is also a part of ordinary words, so it is
 * hidden only where it stands alone.
 */
export function hideCredentials(text: string, env: ResticEnv): string {
  const secrets = Object.entries(env).flatMap(([name, one]) => (/PASS|SECRET|KEY|TOKEN|SAS/.test(name) && one) || []);
  // The longest goes first, since hiding a secret that is part of another would leave the rest.
  secrets.sort((a, b) => b.length - a.length);
  const hide = (rest: string, secret: string) =>
    secret.length >= 10 ? rest.replaceAll(secret, '***') : rest.replaceAll(`"${secret}"`, '"***"');
  const logins = Object.values(env).flatMap((one) => /:\/\/(.+)@/.exec(one)?.[1] ?? []);
  return (
    secrets
      .reduce(
        hide,
        logins.reduce((rest, login) => rest.replaceAll(`${login}@`, '***@'), text),
      )
      .replace(/\/\/[^/\s:@]*(:\S*)?@/g, '//***@')
      // Go quotes pieces of an address that it cannot parse, as after a `#` in the password.
      .replace(/\b(parse|invalid port|invalid URL escape) "(?:[^"\\]|\\.)*"/g, '$1 "***"')
      // rclone takes its options in the address.
      .replace(/(,\w*(?:pass|secret|key|token|sas|user)\w*=)('[^']*'|"[^"]*"|[^,:\s]*)/gi, '$1***')
  );
}
