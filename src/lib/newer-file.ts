import { ClusterError } from './errors.ts';

/**
 * Refuses a file from a newer version. Errors: `failed_precondition` if `format` is above the one
 * that this version writes. Any other value is left to the caller, who may call the file damaged.
 */
export function refuseNewer(what: string, format: unknown, known: number): void {
  if (typeof format !== 'number' || format <= known) return;
  throw new ClusterError(
    'failed_precondition',
    `${what} is from a newer version of tscluster (format ${format}, and this version reads up to ${known}): leave it as it is, and install that version`,
  );
}
