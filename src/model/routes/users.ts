/** The users in the secret of a route's `auth`: a line `USER:PASSWORD` for each. Pure. */

import type { Secret } from '../objects.ts';
import { secretText } from '../secret.ts';

type Content = Pick<Secret, 'spec'>;

const usersMax = 100;
/** Each route has its own copy, and all routes of a host have to fit into one message. */
const usersBytesMax = 4000;
const userPattern = /^[^:\p{Cc}\ufffd]{1,255}:[^\p{Cc}\ufffd]{1,1024}$/u;

/** Lists the lines of the secret that are not empty. */
export function listUserLines(secret: Content | undefined): readonly string[] {
  return secretText(secret).match(/[^\r\n]+/g) ?? [];
}

/**
 * Says why the secret lets nobody in, as the end of a sentence about it. The text names a line by
 * its number, since the line may be a password.
 */
export function findUsersFault(secret: Content | undefined): string | undefined {
  const users = listUserLines(secret);
  const form = 'must have a line USER:PASSWORD for each user, in UTF-8';
  if (users.length === 0) return form;
  // One user's line has its own limits.
  if (users.length > usersMax || (users.length > 1 && Buffer.byteLength(users.join('\n')) > usersBytesMax))
    return `may have at most ${usersMax} users and ${usersBytesMax} bytes`;
  const nameLine = (line: string): string =>
    `line ${
      secretText(secret)
        .split(/\r\n?|\n/)
        .indexOf(line) + 1
    }`;
  const wrong = users.find((line) => !userPattern.test(line));
  if (wrong !== undefined) return `${form}, and ${nameLine(wrong)} is none`;
  // "#bob:pw" looks as if Bob were removed, but he could log in as "#bob".
  const comment = users.length > 1 ? users.find((line) => /^\s*#/.test(line)) : undefined;
  return comment && `takes no comments: delete ${nameLine(comment)}, which begins with "#"`;
}

/**
 * Returns each user's `USER:PASSWORD` in base64, joined by commas, or undefined if the secret has a
 * fault.
 */
export function credentialsIn(secret: Content | undefined): string | undefined {
  if (findUsersFault(secret) !== undefined) return undefined;
  return listUserLines(secret)
    .map((line) => Buffer.from(line).toString('base64'))
    .join(',');
}
