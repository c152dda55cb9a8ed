import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { adviseOnResticEnv } from './restic-advice.ts';
import { parseResticEnv } from './restic-env.ts';

const advice = (text: string) => adviseOnResticEnv(text, parseResticEnv(text, 'the file')).join('\n');
const fileOf = (address: string, more = '') => `RESTIC_REPOSITORY=${address}\nRESTIC_PASSWORD=hush\n${more}\n`;

test.each([
  ['/srv/backups', 'RESTIC_COMPRESSION=max'],
  ['s3:https://s3.test/b', 'AWS_ACCESS_KEY_ID=hush\nAWS_SECRET_ACCESS_KEY=hush\nHTTPS_PROXY=http://proxy.test'],
  ['rest:https://rest.test', 'RESTIC_REST_USERNAME=hush\nRESTIC_REST_PASSWORD=hush'],
])('%s with its own variables gets no warning', (address, more) => {
  expect(advice(fileOf(address, more))).toBe('');
});

test.each([
  ['sftp:me@host:/b', '', /SSH key.*known_hosts/],
  ['gs:bucket:/', 'GOOGLE_APPLICATION_CREDENTIALS=/root/hush.json', /file that GOOGLE_APPLICATION_CREDENTIALS names/],
  ['gs:bucket:/', 'GOOGLE_ACCESS_TOKEN=hush', /JSON key/],
  ['rclone:box:b', '', /program rclone, and root's rclone.conf/],
  ['rclone:box:b', 'RCLONE_CONFIG_BOX_TYPE=s3', /program rclone\. /],
  ['azure:c:/', 'AZURE_ACCOUNT_KEY=hush', /^the restic of Debian 13.*rclone:$/],
  ['rest:https://rest.test', 'RESTIC_CACERT=/hush.pem', /file that RESTIC_CACERT names/],
  ['/srv/backups', 'RESTIC_COMPRESSION=hush', /RESTIC_COMPRESSION to auto, off or max/],
  ['/srv/backups', 'RESTIC_PACK_SIZE=hush', /RESTIC_PACK_SIZE to a number/],
  ['s3:s3.test/b', 'AWS_ENDPOINT_URL=hush\nB2_ACCOUNT_ID=hush', /does not read AWS_ENDPOINT_URL, B2_ACCOUNT_ID /],
  ['rest:https://me:hush@rest.test', 'RESTIC_REST_PASSWORD=hush', /does not read RESTIC_REST_PASSWORD/],
])('%s with %j gets a warning that quotes no value', (address, more, warning) => {
  expect(advice(fileOf(address, more))).toMatch(warning);
  expect(advice(fileOf(address, more))).not.toContain('hush');
});

test.each([
  ['RESTIC_PASSWORD=pw\r', 'pw'],
  ['\ufeffRESTIC_PASSWORD=pw', 'pw'],
  ['RESTIC_PASSWORD=pw\u00a0', 'pw'],
  ['RESTIC_PASSWORD=pw\u00a0#x', 'pw'],
  ['export RESTIC_PASSWORD=x{a,b}y', 'x{a,b}y'],
  ['RESTIC_PASSWORD=x{a,b}y', 'x{a,b}y'],
  ["export RESTIC_PASSWORD='x{a,b}\u00a0' # a\u00a0{b,c}", 'x{a,b}\u00a0'],
])('%j keeps its value, and gets a warning exactly if bash reads another', (line, value) => {
  const text = `${line}\nRESTIC_REPOSITORY=/srv/b\n`;
  const byShell = execFileSync('bash', ['-c', `${text}printf %s "$RESTIC_PASSWORD"`], { stdio: 'pipe' }).toString();
  expect(parseResticEnv(text, 'the file')['RESTIC_PASSWORD']).toBe(value);
  expect(advice(text).includes('a shell reads')).toBe(byShell !== value);
});
