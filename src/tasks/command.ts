/** What a container runs, from its spec and its image. Pure. */
import { noEntrypointLabel } from '../model/services/labels.ts';
import type { ContainerSpec } from '../model/spec.ts';

export interface CommandParts {
  readonly entrypoint: readonly string[];
  readonly command: readonly string[];
}

/**
 * Chooses the entrypoint and the command by Docker's rules: a new entrypoint drops the image's
 * command, and `[""]` means no entrypoint.
 */
export function chooseCommand(container: ContainerSpec, image: CommandParts): CommandParts {
  const { Command: own = [], Args: args = [] } = container;
  const entrypoint = own.length > 0 || container.Labels?.[noEntrypointLabel] === 'true' ? own : image.entrypoint;
  return {
    entrypoint: entrypoint.length === 1 && entrypoint[0] === '' ? [] : entrypoint,
    command: own.length > 0 || args.length > 0 ? args : image.command,
  };
}
