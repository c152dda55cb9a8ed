/** The exit codes of the client, which are those of Docker's. */
export const exitCodes = {
  success: 0,
  failure: 1,
  template: 64,
  flag: 125,
  interrupted: 130,
  closedPipe: 141,
} as const;

/**
 * Ends the command with `code` after printing `message` verbatim: for texts that Docker prints
 * without a prefix.
 */
export class CliError extends Error {
  override readonly name = 'CliError';
  readonly code: number;

  constructor(message: string, code: number = exitCodes.failure) {
    super(message);
    this.code = code;
  }
}
