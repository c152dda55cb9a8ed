/**
 * Puts the cause of a task's error before its exit code, for a column that cuts the text:
 * `out of memory (exit 137)`. Any other error stays as it is.
 */
export function leadWithCause(error: string): string {
  return error.replace(/^task: non-zero exit \((\d+)\): (.+)$/, '$2 (exit $1)');
}
