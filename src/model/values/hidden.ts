/** What stands in the place of a value that may be a password. */
export const hiddenValue = '(hidden)';
