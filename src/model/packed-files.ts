/**
 * A file or folder that travels with a deploy: a secret with a tar archive, which the node unpacks.
 * Its first entry is the file or folder itself, and each folder comes before what it holds.
 */
import type { FileTarget, TaskSpec } from './spec.ts';

/** An older node would mount the archive itself, and an older leader would send it there. */
export const packedKind = 'mounts that travel';

/** On the secret, with the path that it was made from. Such a secret may be larger than others. */
export const packedLabel = 'tscluster.packed';

/**
 * The mode of a reference to such a secret: Go's `fs.ModeDir`. A field of our own would be lost
 * when Docker's client updates the service.
 */
export const packedMode = 2 ** 31;

/** The name of the first entry. */
export const packedRoot = 'files';

/** In base64, it fits one entry of the log. */
export const packedBytesMax = 2 ** 20;

export function isPacked(file: FileTarget | undefined): boolean {
  return file?.Mode === packedMode;
}

export function hasPackedFiles(task: Partial<TaskSpec> | undefined): boolean {
  return task?.ContainerSpec?.Secrets?.some(({ File }) => isPacked(File)) === true;
}
