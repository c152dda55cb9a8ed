/** Finds out whether one task has failed for want of something that no retry brings. */
import type { FailureReason } from '../../model/task.ts';
import { ImageRefusedError } from '../registry/refusal.ts';
import { UnknownUserError } from './spec/user.ts';

/** The programs of a container's image. */
export interface ImagePrograms {
  /** The program that the container starts, behind the init program if there is one. */
  readonly main: string;
  lacks(program: string): Promise<boolean>;
}

/**
 * Finds what a failed task lacks. It looks only after a failure, so a start that succeeds costs
 * nothing.
 */
export class FailureReasonFinder {
  /** Undefined: the container is not prepared, or an earlier agent has prepared it. */
  programs: ImagePrograms | undefined;
  found: FailureReason | undefined;

  /** Notes why the container could not be created or started. */
  async examine(error: unknown): Promise<void> {
    if (error instanceof ImageRefusedError) this.found = 'image';
    else if (error instanceof UnknownUserError) this.found = 'user';
    else await this.examineMainProgram();
  }

  async examineMainProgram(): Promise<void> {
    if (this.programs !== undefined && (await this.#lacks(this.programs.main))) this.found = 'program';
  }

  /** Notes whether the image lacks the program that a health check could not find. */
  async examineCheckProgram(program: string): Promise<void> {
    if (await this.#lacks(program)) this.found = 'check-program';
  }

  async #lacks(program: string): Promise<boolean> {
    // An image that cannot be read proves nothing, and the task's own error matters more.
    return (await this.programs?.lacks(program).catch(() => false)) === true;
  }
}
