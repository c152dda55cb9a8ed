import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';

/** Each script asks `tscluster __complete WORDS`, and offers file names if that prints nothing. */
export const completionScripts = {
  bash: `_tscluster() {
  # COMP_WORDS would split addresses and labels at ":" and "=".
  local line=\${COMP_LINE:0:COMP_POINT} words word
  read -ra words <<<"$line"
  [[ $line == *' ' ]] && words+=('')
  # The bash 3.2 of macOS has no mapfile.
  COMPREPLY=()
  while IFS= read -r word; do
    [[ -z $word ]] || COMPREPLY+=("$word")
  done <<<"$("$1" __complete "\${words[@]:1}" 2>/dev/null | cut -f1)"
}
complete -o default -F _tscluster tscluster
`,
  zsh: `#compdef tscluster
_tscluster() {
  local -a found
  found=(\${(f)"$($words[1] __complete "\${(@)words[2,CURRENT]}" 2>/dev/null)"})
  found=("\${(@)found/$'\\t'/:}")
  if (( $#found )); then _describe tscluster found; else _files; fi
}
if [[ $funcstack[1] == _tscluster ]]; then _tscluster; else compdef _tscluster tscluster; fi
`,
  fish: `function __tscluster_complete
    set -l words (commandline -opc)
    set -l last (commandline -ct)
    $words[1] __complete $words[2..] "$last" 2>/dev/null | string match -r '.+'
    or __fish_complete_path "$last"
end
complete -c tscluster -f -a '(__tscluster_complete)'
`,
};

export function define(command: Command, ctx: Context): void {
  command
    .usage('bash|zsh|fish')
    .argument('<shell>')
    .action((shell: string) => {
      const script = new Map(Object.entries(completionScripts)).get(shell);
      if (script === undefined) throw new CliError(`Error: unknown shell "${shell}": use bash, zsh or fish`);
      ctx.stdout.write(script);
    });
}
