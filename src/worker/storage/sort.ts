/**
 * `sort` for lists of files. By itself it takes 190 MB for a million names, which a small host
 * does not have. With a limit it uses temporary files.
 */
export const boundedSort = 'sort -S 32M';
