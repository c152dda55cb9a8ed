/** A guest that runs the last release gets today's package. */
import { existsSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { bePatient, create, expectNginx, expectNoWarning, expectWayOut, inside, pids } from './checks.ts';
import { debs } from './files.ts';
import { eventually, Guest } from './guest.ts';
import { setUp } from './guide.ts';

describe.skipIf(!existsSync(debs.previous))('after an upgrade from the last release', () => {
  const guest = new Guest(5);
  let before: readonly string[];

  beforeAll(async () => {
    await setUp(guest, 'ufw', 'previous');
    await guest.ok(['init', '--advertise-addr', guest.address]);
    await guest.ok(bePatient);
    await create(guest, 'web', ['--publish', '8080:80', 'nginx']);
    await create(guest, 'db', [
      ...['--security-opt', 'no-new-privileges', '--mount', 'type=bind,source=/srv,target=/srv'],
      ...['--stop-signal', 'SIGINT', '--stop-grace-period', '1m', 'busybox', 'sh', '-c'],
      `trap 'echo got INT >/srv/log; exit' INT; sleep 86400 & wait`,
    ]);
    before = await pids(guest);
    await guest.copyPackage('current');
    await guest.reinstall();
    await eventually(() => inside(guest, 'web.1', 'true'));
  });
  afterAll(() => guest.destroy());

  test('the same processes run', async () => {
    expect(before).toHaveLength(2);
    expect(await pids(guest)).toEqual(before);
  });

  test('ports, names and the way out work under ufw, and no warning stays', async () => {
    await expectNginx([guest], 8080);
    await eventually(() => expectWayOut(guest, 'web.1'));
    await eventually(() => expectNoWarning(guest));
  });

  test("an old container has today's AppArmor profile, so its processes signal each other", async () => {
    expect(await inside(guest, 'db.1', 'sleep 100 & kill $!; echo sent')).toBe('sent');
  });

  test('the first poweroff stops an old container by its own signal', async () => {
    await guest.shutDown('poweroff');
    await guest.powerOn();
    expect(await guest.sh('cat /srv/log')).toBe('got INT\n');
  });
});
