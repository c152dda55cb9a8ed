/**
 * Runs one command line and returns its exit code: 0 success, 1 failure, 125 wrong flag, like
 * Docker's client. Results go to stdout, all other text to stderr. It never throws and never ends
 * the process.
 */
import { type Command, CommanderError, Option } from 'commander';
import { type Client, type Endpoint, formatAddress } from '../client/index.ts';
import { suggestion } from '../lib/suggestion.ts';
import { findCommand, normalizeFlags } from './argv.ts';
import type { Context, World } from './context.ts';
import { describeError, describeOtherRelease } from './describe-error.ts';
import type { ChosenEndpoint } from './endpoint/docker-context.ts';
import { adviseOtherManagers, chooseEndpoint, hasLocalDaemon, isAboutOneHost } from './endpoint/endpoint.ts';
import { CliError, exitCodes } from './failure.ts';
import { adviceFor, translate } from './foreign-commands.ts';
import { findOutputKind } from './output/closed-pipe.ts';
import { escaping } from './output/safe-output.ts';
import { groups, matches, type Noun, nouns, topVerbs, type Verb } from './program.ts';
import { firstSteps, rootCommand } from './root-command.ts';
import { describeUsageError, isArgumentCount } from './usage.ts';

export type ExitCode = number;

export async function run(argv: readonly string[], world: World): Promise<ExitCode> {
  const session = new Session(world);
  try {
    await session.execute(argv);
  } catch (error) {
    world.setOutputKind?.('report'); // a closed pipe must not turn this failure into a success
    session.exitCode = session.report(error);
  } finally {
    session.close();
  }
  return session.exitCode;
}

/** The client and the exit code of one command line. */
class Session {
  readonly #world: World;
  readonly #program: Command;
  #client: Client | undefined;
  #accessFile: string | undefined;
  #command: Command;
  /** Advice that is printed after the errors of a command that has not reached its only address. */
  #advice: string | undefined;
  /** Says that the last refusal may be due to the client's release. Empty: it is not. */
  #releaseNote = '';
  #notices = 0;
  #beforeNotice: (() => void) | undefined;
  exitCode = 0;

  constructor(world: World) {
    this.#world = { ...world, stderr: escaping(world.stderr, world.env) };
    this.#program = this.#newProgram();
    this.#command = this.#program;
  }

  async execute(given: readonly string[]): Promise<void> {
    const argv = translate(given, isKnown);
    const { words, at } = findCommand(argv);
    const args = await this.#addCommands(words, argv.slice(at));
    await this.#program.parseAsync([...argv.slice(0, at), ...args], { from: 'user' });
  }

  report(error: unknown): ExitCode {
    const { stderr } = this.#world;
    if (error instanceof CommanderError) return this.#reportUsage(error);
    if (error instanceof CliError) {
      if (error.message !== '') stderr.write(`${error.message}\n`);
      return error.code;
    }
    stderr.write(`${describeError(error)}\n`);
    return 1;
  }

  close(): void {
    if (this.exitCode === exitCodes.failure && this.#advice !== undefined)
      this.#world.stderr.write(`${this.#advice}\n`);
    if (this.exitCode !== 0 && this.#releaseNote !== '') this.#world.stderr.write(`${this.#releaseNote}\n`);
    this.#client?.close();
  }

  #newProgram(): Command {
    const program = rootCommand();
    program
      .description(`${program.description()}\n\n${firstSteps}`)
      .enablePositionalOptions()
      .helpCommand(false)
      .helpOption('-h, --help', 'Show help')
      // Commander would not wrap the texts beside a long flag.
      .configureHelp({ minWidthToWrap: 20 })
      .exitOverride()
      .configureOutput({
        writeOut: (text) => this.#world.stdout.write(text),
        writeErr: (text) => this.#world.stderr.write(text),
        outputError: () => {},
      });
    program.action(async (options: { version?: true }) => {
      if (options.version === undefined) return program.outputHelp();
      const { version } = await import('../lib/installation.ts');
      this.#world.stdout.write(`tscluster version ${version}\n`);
    });
    return program;
  }

  /**
   * Defines the command tree; only the verb that was asked for gets its flags. Returns the words to
   * parse.
   */
  async #addCommands(words: readonly string[], args: readonly string[]): Promise<readonly string[]> {
    let parsed = args;
    for (const heading of groups) {
      for (const verb of topVerbs.filter(({ group }) => group === heading)) {
        if (matches(verb, words[0]))
          parsed = [args[0] ?? '', ...(await this.#loadVerb(this.#program, verb, args.slice(1)))];
        else this.#program.command(verb.name).description(verb.summary).helpGroup(`${verb.group}:`);
      }
      for (const noun of nouns.filter(({ group }) => group === heading)) {
        const command = this.#program
          .command(noun.name)
          .description(noun.summary)
          .usage('COMMAND')
          .helpGroup(`${noun.group}:`)
          .enablePositionalOptions();
        if (noun.name === words[0]) parsed = await this.#addVerbs(command, noun, args);
      }
    }
    if (words[0] !== undefined && parsed === args && !isKnown(words[0])) {
      throw unknownCommand('tscluster', words[0], [...topVerbs, ...nouns]);
    }
    return parsed;
  }

  async #addVerbs(command: Command, noun: Noun, args: readonly string[]): Promise<readonly string[]> {
    this.#command = command;
    command.action(() => command.outputHelp());
    let parsed = args;
    for (const verb of noun.verbs) {
      if (!matches(verb, args[1])) command.command(verb.name).description(verb.summary);
      else parsed = [args[0] ?? '', verb.name, ...(await this.#loadVerb(command, verb, args.slice(2)))];
    }
    const word = args[1];
    if (parsed === args && word !== undefined && !word.startsWith('-')) {
      throw unknownCommand(`tscluster ${noun.name}`, word, noun.verbs);
    }
    return parsed;
  }

  async #loadVerb(parent: Command, verb: Verb, args: readonly string[]): Promise<string[]> {
    const { define } = await verb.load();
    const command = parent.command(verb.name).aliases([...(verb.aliases ?? [])]);
    command.description(verb.summary);
    if (verb.examples !== undefined) command.addHelpText('after', `\nExamples:\n  ${verb.examples.join('\n  ')}`);
    this.#command = command;
    const name = parent === this.#program ? verb.name : `${parent.name()} ${verb.name}`;
    define(command, this.#context(command, name));
    command.hook('preAction', () => this.#world.setOutputKind?.(findOutputKind(name)));
    const hasHost = command.options.some((option) => option.long === '--host');
    command.addOption(new Option(hasHost ? '-H <address>' : '-H, --host <address>', 'Daemon to talk to').hideHelp());
    command.passThroughOptions(verb.trailingCommand === true);
    return normalizeFlags(command, args, { interspersed: verb.trailingCommand !== true });
  }

  #context(command: Command, verb: string): Context {
    const session = this;
    const endpoint = (): Promise<ChosenEndpoint> => {
      const own = command.options.find((option) => option.short === '-H');
      const { env } = this.#world;
      const { context, ...global } = this.#program.opts<{ readonly host?: string; readonly context?: string }>();
      const given: unknown = (own && command.opts()[own.attributeName()]) ?? global.host;
      const host = typeof given === 'string' ? given : undefined;
      return chooseEndpoint(this.#world, { host, context, verb, hasDaemon: hasLocalDaemon(env) });
    };
    return {
      ...this.#world,
      async client() {
        if (session.#client !== undefined) return session.#client;
        const { accessFile, ...chosen } = await endpoint();
        session.#accessFile = accessFile;
        session.#client = await session.#connect(chosen, verb);
        return session.#client;
      },
      getAccessFile: () => this.#accessFile,
      countNotices: () => this.#notices,
      beforeNotice(makeRoom) {
        session.#beforeNotice = makeRoom;
      },
      fail(code) {
        session.exitCode = code;
      },
    };
  }

  async #connect(endpoint: Endpoint, verb: string): Promise<Client> {
    const { version } = await import('../lib/installation.ts');
    const client = await this.#world.createClient({
      ...endpoint,
      onLoginOutput: (text) => this.#writeNotice(text),
      onNotice: (text) => {
        this.#notices++;
        this.#writeNotice(`${text}\n`);
      },
      onRefusal: (error, daemonVersion) => {
        this.#releaseNote = describeOtherRelease(error, version, daemonVersion);
      },
      onContact: (isReached) => {
        this.#advice = isReached || isAboutOneHost(verb) ? undefined : adviseOtherManagers(endpoint);
      },
    });
    for (const address of client.addresses) {
      if (address.kind !== 'tcp' || address.tls !== undefined || /^(localhost|127\.[\d.]+|::1)$/.test(address.host))
        continue;
      this.#world.stderr.write(
        `Warning: the connection to ${formatAddress(address)} is not encrypted, and anyone who can reach it controls the cluster. ` +
          `Use "tscluster access create" on that host, or ssh.\n`,
      );
    }
    return client;
  }

  #writeNotice(text: string): void {
    this.#beforeNotice?.();
    this.#world.stderr.write(text);
  }

  #reportUsage(error: CommanderError): ExitCode {
    if (error.exitCode === 0 || error.code === 'commander.help') return 0;
    this.#world.stderr.write(`${describeUsageError(this.#command, error)}\n`);
    return isArgumentCount(error) ? exitCodes.failure : exitCodes.flag;
  }
}

function isKnown(word: string): boolean {
  return [...topVerbs, ...nouns].some((entry) => entry.name === word);
}

function unknownCommand(parent: string, word: string, known: readonly (Verb | Noun)[]): CliError {
  const names = known.map((entry) => entry.name);
  const near = suggestion(word.split(' ').at(-1) ?? word, names);
  const advice =
    adviceFor([...parent.split(' ').slice(1), word].join(' ')) ?? (near && `Did you mean: ${parent} ${near}`);
  const hint = advice === undefined ? '' : `\n\n${advice}`;
  return new CliError(
    `Error: unknown command: ${parent} ${word}${hint}\n\nRun '${parent} --help' for more information`,
  );
}
