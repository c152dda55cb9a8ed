/** Reads from a container's command which programs it starts. Pure. */

/** Stands for the image's usual program, to which the command only passes options. */
export const usualProgram = '';

/** Programs and words of a shell that start the program after them and their options. */
const launchers = /^((ba|da|a)?sh|exec|env|then|else|do|tini|dumb-init|numactl)$/;
/** The same, but the name of a user comes first. */
const userSwitches = /^(gosu|su-exec|su)$/;
/** Programs that are both a server and its client. Their next word is a part of their name. */
const programsWithCommands = /^(cockroach|influxdb3)$/;

/**
 * Lists the programs that a command starts, without their folders: one for each command of a shell
 * script in it. Arguments do not count, since `postgres` is also the name of a user and of a host.
 */
export function listStartedPrograms(entrypoint: readonly string[], command: readonly string[]): readonly string[] {
  // By custom, a script that is the entry point ends by running the command.
  const passed = entrypoint.at(-1)?.endsWith('.sh') ? findProgram(command) : undefined;
  const programs = [...entrypoint, ...command]
    .join(' ')
    .split(/[;&|\n]+/)
    // A later line that begins with an option only continues the line before it.
    .filter((line, at) => at === 0 || !/^[\s'"]*-/.test(line))
    .flatMap((line) => findProgram(line.split(/[\s'"]+/).filter(Boolean)) ?? []);
  return passed ? [...programs, passed] : programs;
}

/** Finds the program of one command. Returns undefined if its words start nothing. */
function findProgram(words: readonly string[]): string | undefined {
  if (words.some((word) => word === '--version' || word === '--help')) return undefined;
  let last: 'launcher' | 'switch' | 'entrypoint' | undefined;
  for (const [at, word] of words.entries()) {
    const name = word.slice(word.lastIndexOf('/') + 1);
    // The images of Redis and Valkey pass a file of settings to their server, as they do an option.
    if (word.startsWith('-') || /^[^=]*\.conf$/.test(word)) {
      if (last === undefined || last === 'entrypoint') return usualProgram;
    } else if (last === 'switch' || launchers.test(name)) last = 'launcher';
    else if (userSwitches.test(name)) last = 'switch';
    else if (name.includes('entrypoint')) last = 'entrypoint';
    // Each of Bitnami's images starts its server with such a script.
    else if (word.startsWith('/opt/bitnami/') && name === 'run.sh') return usualProgram;
    else if (programsWithCommands.test(name)) return `${name} ${words[at + 1] ?? ''}`;
    else if (!/^\w+=/.test(word)) return name || word;
  }
  return last === 'entrypoint' ? usualProgram : undefined;
}
