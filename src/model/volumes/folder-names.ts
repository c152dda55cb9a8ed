/** The names of the volumes and uploads that a stack's relative mounts become. Pure. */

/**
 * Returns the part of such a name that stands for a stack or a path. Data is found by that name, so
 * the rule must never change.
 */
export function toFolderWords(text: string): string {
  return (
    text
      .match(/[a-zA-Z0-9]+/g)
      ?.join('-')
      .slice(0, 27) ?? 'folder'
  );
}

/** Whether a folder of this stack may have the name, such as `blog.data.3a6eb079`. */
export function isFolderOf(stack: string, name: string): boolean {
  return /^([^.]+)\.[^.]+\.[\da-f]{8}$/.exec(name)?.[1] === toFolderWords(stack);
}
