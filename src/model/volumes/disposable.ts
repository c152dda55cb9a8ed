/** The paths of a container whose files nobody misses. Pure. */

/**
 * Whether this path of a container holds a cache, logs or temporary files, or has to follow the
 * image. Such files never pin a task to its node.
 */
export function isDisposablePath(target: string): boolean {
  return /\/(node_modules|vendor|\.?venv|\.next|\.?cache|tmp|run|logs?|configdb)(\/|$)/.test(target);
}
