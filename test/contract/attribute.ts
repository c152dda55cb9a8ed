/** A command that sets an extended attribute, since no basic tool does. */
export const setAttribute = (file: string, name: string, hex: string): string =>
  `perl -e '@a = ("${file}", "${name}", pack "H*", "${hex}"); syscall(${process.arch === 'x64' ? 188 : 5}, @a, length $a[2], 0) == 0 or die $!'`;

/** It lets the user 12345 read. */
export const acl = '0200000001000600ffffffff020004003930000004000400ffffffff10000400ffffffff20000400ffffffff';
