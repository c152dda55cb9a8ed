/** Test hosts leave the machine's network as they found it. */
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { isAll } from '../../support/tier.ts';
import { must } from '../hosts.ts';
import { commitOf, hasPreviousCommit, previousProgram } from '../previous-version.ts';

// 0.5.0 can wire containerd's namespace as a container.
test.skipIf(!hasPreviousCommit(commitOf['0.5.0']))(
  'routes, rules, firewall and sysctls outlast full syncs during the creation of containers, also by 0.5.0',
  async () => {
    const child = [join(import.meta.dirname, '../machine-child.ts'), await previousProgram(commitOf['0.5.0'])];
    const node = [process.execPath, '-C', 'source'];
    const seen = JSON.parse(await must('unshare', ['--net', ...node, ...child, isAll ? '56' : '32']));
    expect(seen.before).toContainEqual(expect.stringMatching(/^default via 192\.0\.2\.1 /));
    expect(seen.before).toContainEqual(expect.stringMatching(/^net\.ipv4\.tcp_keepalive_time /));
    expect(seen.after).toEqual(seen.before);
    expect(seen).toMatchObject({ isContainerdApart: true, errors: [] });
  },
);
