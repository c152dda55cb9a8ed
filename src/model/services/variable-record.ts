/** The names of the variables that were set at a `stack deploy`. No value is recorded. */

export interface VariableRecord {
  readonly Names: readonly string[];
  /** Ms since the epoch. */
  readonly At: number;
}

/** The most characters that the names may take in a URL, where each has nine around it. */
const charsMax = 6_000;

/** Keeps the names that a record can hold. */
export function fitVariables(names: readonly string[]): readonly string[] {
  let chars = 0;
  return names
    .filter((name) => /^[A-Za-z_]\w*$/.test(name))
    .filter((name) => {
      chars += name.length + 9;
      return chars <= charsMax;
    });
}
