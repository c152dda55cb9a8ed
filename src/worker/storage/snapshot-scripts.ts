/**
 * Scripts that bring `_data` to the state of `source/_data`, and leave little for the pause. cp
 * copies the bytes, by a reflink where it can. rsync then sets what cp cannot set on a folder
 * alone, or drops in silence: owners, modes, ACLs and attributes.
 *
 * A list has sorted records `PATH//SHAPE//IDENTITY`. A right copy has the shape of its original,
 * and any change of the original changes its identity (`changed-files.ts`). The list `copied` has
 * all that is in `_data`. Each step writes a file, because a pipe would hide its failure.
 */
import { buildSettledTest, isTrusted } from './changed-files.ts';
import { boundedSort } from './sort.ts';

/** `list FOLDER IDENTITY OUTPUT [TEST…]`. Another disk may keep no fractions of a second. */
const list = String.raw`
time=%Ts; [ $(stat -c %d _data) != $(stat -c %d source/_data) ] || time=%T@;
list() {
  folder=$1 identity=$2 output=$3; shift 3;
  (cd $folder && find _data "$@" \( -type f -printf "%p//f:%m:%U:%G:%s:$time//$identity\0"
    -o -printf "%p//%y:%m:%U:%G:%Ts//$identity\0" \)) >$output;
  found=$?; ${boundedSort} -z -T . -o $output $output && return $found;
};
originals() { list source %n:%D:%i:%C@ "$@"; };`;

/** Runs a command that may complain of each file, and leaves its exit code in `$code`. */
const briefly = `
briefly() { code=$({ { "$@"; echo $? >&5; } 2>&1 | sed -n 1,3p >&2; } 5>&1); [ "$code" = 0 ]; };`;

/**
 * Reads what `comm -3` says of `copied` and a newer list. It removes what is outdated, so the copy
 * never has a file twice and no write reaches a hard link. Then it lists the work. Of the names of
 * one inode, at most one is copied.
 */
const plan = String.raw`
$/ = $\ = "\0";
open $out{$_}, ">", $_ or die "$_: $!\n" for qw(new folders small large links);
sub put { my $to = shift; print { $out{$to} } $_ for @_ }
sub copy { put($_[1] =~ /^f(?::\d+){3}:\d{8}/ ? "large" : "small", $_[0]) }
while (<STDIN>) {
  chomp; $isNew = s/^\t//; ($path, $shape, $identity) = split m{//};
  if ($isNew) { put("new", $_) }
  if ($shape =~ /^d/) { $isNew ? $stays{$path} = 1 : push @outdated, $path; next }
  if (!$isNew) { unlink $path or die "$path: $!\n"; next }
  $parent = $path =~ s{/[^/]*\z}{}r;
  put("folders", $last = $parent) if $parent ne $last;
  if ($identity =~ /^1:/) { copy($path, $shape) } else { $names{$identity}{$path} = $shape }
}
$stays{$_} or rmdir or die "$_: $!\n" for sort { length $b <=> length $a } @outdated;
open $all, "<", shift or die "$!\n";
while (%names and defined($_ = <$all>)) {
  chomp; ($path, $shape, $identity) = split m{//};
  $first{$identity} = $path if $names{$identity} and !$names{$identity}{$path};
}
while (($identity, $shapes) = each %names) {
  for (keys %$shapes) {
    exists $first{$identity} ? put("links", $first{$identity}, $_) : copy($first{$identity} = $_, $shapes->{$_});
  }
}
close $_ or die "$!\n" for values %out;`;

const link = String.raw`chomp; chomp($to = <>); link $_, $to or die "$to: $!\n"`;

/**
 * `copy LIST`. With `-R`, cp does not read a pipe that has taken a file's place. Files from 10 MB
 * go two at a time.
 */
const copy = `
bytes() { (cd source && xargs -0 -r "$@" cp -RP --reflink=auto --preserve=timestamps --parents -t ..); };
copy() {
  comm -z -3 copied $1 >differences && perl -e '${plan}' $1 <differences &&
  xargs -0 -r mkdir -p <folders && bytes <small && bytes -n 1 -P 2 <large && perl -0 -ne '${link}' links;
};`;

/** `complete LIST [FLAG…]`. It also copies, in place, a file that cp has missed. */
const complete = `
complete() {
  sed -z 's,//.*,,' $1 >names && shift &&
  rsync --archive --hard-links --acls -XX --numeric-ids --modify-window=-1 --inplace --sparse
    --from0 --files-from=names "$@" source/ ./ >/dev/null;
};`;

/** Of two records with one path and shape, the original's comes first. */
const match = String.raw`
($path, $shape, $identity) = split m{//};
if ($identity !~ /^copy/) { $original = $_ }
elsif (index($original, "$path//$shape//") == 0) { print $original }
elsif ($shape =~ /^d/) { print }
else { unlink $path or die "$path: $!\n" }`;

/** `compare LIST` writes `copied`. It removes each file whose shape the list lacks. */
const compare = `
compare() { list . copy%i own && ${boundedSort} -z -m -T . $1 own >both && perl -0 -ne '${match}' both >copied; };`;

const trusted = `trusted() { (cd source && ${isTrusted}); };`;

function buildScript(steps: string): string {
  return [list, briefly, copy, complete, compare, trusted, steps].join(' ').replaceAll(/\s*\n\s*/g, ' ');
}

/** Prints the bytes that a copy without reflinks takes. */
export const measure = String.raw`find source/_data -type f -printf '%s %b %n\n' 2>/dev/null |
perl -lane '$all += ($F[0] < 512 * $F[1] ? $F[0] : 512 * $F[1]) / ($F[2] || 1); END { print int $all }'`.replace(
  '\n',
  ' ',
);

/**
 * Copies the files that have settled, while tasks run. What fails or changes meanwhile is left to
 * the pause. The first sync write-protects mapped pages, so that their next write changes the
 * ctime. The second keeps the writing of this copy out of the pause.
 *
 * Where the ctime cannot be trusted, the pause reads these files again. So large ones are left to
 * cp, which skips their holes. rsync's codes 23 and 24 say that files have changed or vanished.
 */
export function buildScriptBeforePause(beganAt: number): string {
  return buildScript(`
settled="${buildSettledTest(beganAt)}"; trusted || settled="$settled -size -1025M";
keep() {
  originals after $settled 2>/dev/null; comm -z -12 before after >kept || exit;
  briefly complete kept --ignore-missing-args 2>complaints;
  case $code in 0|24) ;; 23) false;; *) cat complaints >&2; exit 1;; esac;
};
: >copied && { originals before $settled 2>/dev/null; sync -f source/_data; } &&
{ copy before 2>/dev/null; sync -f _data; } &&
{ keep || keep || : >kept; } && briefly compare kept && rm before after kept own both differences`);
}

/** No task runs, so every failure counts. */
export const inPause = buildScript(`
briefly originals now && briefly copy now && briefly complete new &&
{ trusted || { comm -z -12 copied now >same && briefly complete same --checksum; }; }`);

/** Prints `equal` if the copy is as the pause has listed it. Inodes stand for hard links. */
export const afterPause = buildScript(String.raw`
inodes() { sed -z 's,.*//,,' $1 | ${boundedSort} -z -u -T . | tr -cd '\0' | wc -c; };
briefly compare now && if cmp -s now copied && [ $(inodes now) = $(inodes own) ]; then echo equal; fi`);
