/**
 * Scripts with which a pass reads only the files that have changed since the last one. Size and
 * mtime do not show every write, but the ctime does: `design/volumes.md`.
 *
 * They run beside `_data`, with the other end as descriptor 3, and keep their lists in the folder
 * `$lists`. Each step writes a file, because a pipe would hide its failure.
 */
import { boundedSort } from './sort.ts';

/** A write sets the ctime before it copies its bytes, and a file system's clock is coarse. */
export const settleMs = 60_000;

/** Elsewhere, as on tmpfs, a write through a memory map may leave the ctime as it is. */
export const isTrusted = 'case $(stat -f -c %T _data) in ext2/ext3|xfs|btrfs) ;; *) false;; esac';
const identity = String.raw`-printf '%D:%i:%C@ %p\0'`;

/** A test for `find`. */
export function buildSettledTest(beganAt: number): string {
  return `! -newerct @${((beganAt - settleMs) / 1000).toFixed(3)}`;
}

function sort(list: string): string {
  return `${boundedSort} -z -T $lists -o $lists/${list} $lists/${list}`;
}

/**
 * The source names the files that `copied` does not have as they are now, or says `unknown`. While
 * tasks run, `find` may miss files: those do not get into `copied` either.
 */
export function sendChanged(isFinal: boolean): string {
  const list = [
    isTrusted,
    isFinal ? '[ -f $lists/copied ]' : 'touch $lists/copied',
    `{ find _data -type f ${identity} >$lists/before || ${!isFinal}; }`,
    sort('before'),
    'comm -z -13 $lists/copied $lists/before >$lists/new',
    "cut -z -d ' ' -f 2- $lists/new >$lists/changed",
    // This write-protects mapped pages, so that their next write changes the ctime.
    ...(isFinal ? [] : ['sync -f _data']),
  ].join(' && ');
  const send = 'stat -c %s $lists/changed && cat $lists/changed';
  const giveUp = 'rm -f $lists/* && echo unknown';
  // Not every `head` stops reading at its count, so rsync waits for the target's answer.
  return `if { ${list}; } 2>/dev/null; then ${send}; else ${giveUp}; fi >&3 && read -r _ <&3`;
}

/** The source notes the files that had settled before a pass, and did not change in it. */
export function noteCopied(beganAt: number): string {
  const note = [
    '[ -f $lists/before ]',
    `{ find _data -type f ${buildSettledTest(beganAt)} ${identity} >$lists/after || true; }`,
    sort('after'),
    'comm -z -12 $lists/before $lists/after >$lists/copied',
  ].join(' && ');
  return `{ { ${note}; } 2>/dev/null || rm -f $lists/*; }`;
}

/**
 * The target gives those files an odd mtime, so that rsync renews them. It takes only names that it
 * finds itself, since the source's might lead out of the volume. Without a list, `otherwise` runs.
 */
export function outdateChanged(otherwise: string): string {
  const outdate = [
    'head -c "$size" <&3 >$lists/changed',
    '[ $(stat -c %s $lists/changed) = "$size" ]',
    sort('changed'),
    'find _data -type f -print0 >$lists/own',
    sort('own'),
    'comm -z -12 $lists/changed $lists/own >$lists/outdated',
    'xargs -0 -r touch -c -h -m -d @123456789.987654321 <$lists/outdated',
  ].join(' && ');
  return `read -r size <&3 && if [ "$size" = unknown ]; then ${otherwise}; else ${outdate}; fi && echo >&3`;
}
