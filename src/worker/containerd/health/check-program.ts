/** Finds the program without which a health check's shell command cannot pass. Pure. */

/**
 * Matches a plain first word, followed by nothing that could pass in its place. The customary `||
 * exit 1` may follow.
 */
const simpleCommand = /^\s*([\w./][\w./+-]*)(?:[ \t](?:[^;|\n]|\|(?!\|))*?)?(?:\|\|\s*(?:exit(?: \d+)?|false))?\s*$/;
const scriptCharsMax = 2_000;

/**
 * Returns the shell of a health check, and the program without which its command cannot pass.
 * Returns undefined if `args` run no shell, or if the command has other ways to pass.
 */
export function findShellProgram(args: readonly string[]): { shell: readonly string[]; program: string } | undefined {
  const [shell, script = ''] = [args.slice(0, -1), args.at(-1)];
  if (shell.at(-1) !== '-c' || !/(^|\/)(a|ba|da)?sh$/.test(shell[0] ?? '') || script.length > scriptCharsMax)
    return undefined;
  const [, program] = simpleCommand.exec(script) ?? [];
  return program === undefined ? undefined : { shell, program };
}
