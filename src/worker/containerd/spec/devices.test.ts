import { expect, test } from 'vitest';
import { hostAccess } from '../../../model/rules/host.ts';
import { assignedTask } from '../../testing/tasks.ts';
import { hostPartsOf } from './devices.ts';

// Only root can list all of /dev.
test.skipIf(process.getuid?.() !== 0)('a privileged container gets a device under the name it asks for', async () => {
  const access = hostAccess({ 'tscluster.privileged': 'true', 'tscluster.devices': '/dev/null:/dev/stick,/dev/null' });
  const { devices } = await hostPartsOf(assignedTask('t'), access, { allowed: ['privileged', 'device'], broken() {} });
  const nulls = devices.filter(({ type, major, minor }) => type === 'c' && major === 1 && minor === 3);
  expect(nulls.map(({ path }) => path)).toEqual(['/dev/null', '/dev/stick']);
});
