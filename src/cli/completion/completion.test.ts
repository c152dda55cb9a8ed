import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { completionScripts } from './completion.ts';

test.each([
  ['a b\\thelp\\n*\\n', '2:a b,*\n'],
  ['', '0:\n'],
])('bash offers %j without the builtins that 3.2 lacks', (offers, replies) => {
  const script = `enable -n mapfile readarray compopt 2>/dev/null
    ${completionScripts.bash}
    offer() { printf '${offers}'; }
    COMP_LINE='offer ' COMP_POINT=6 COMPREPLY=(old); _tscluster offer
    IFS=,; echo "\${#COMPREPLY[@]}:\${COMPREPLY[*]}"`;
  expect(execFileSync('bash', ['-c', script], { encoding: 'utf8' })).toBe(replies);
});
