/** `install` upgrades a Debian 12 from 0.3.0, whose default runtime there is crun 1.8. */
import { existsSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { bePatient, create, inside, install, pids, runtimeOf } from './checks.ts';
import { oldDebs } from './files.ts';
import { Guest } from './guest.ts';
import { setUp } from './guide.ts';

describe.skipIf(!existsSync(oldDebs['25b9f8c8']))('after an upgrade of a Debian 12', () => {
  const guest = new Guest(4, 12);
  const idle = ['--stop-signal', 'SIGKILL', '--update-monitor', '1s', 'busybox', 'sleep', '86400'];
  const scoreOf = (service: string) => inside(guest, `${service}.1`, 'cat /proc/1/oom_score_adj');
  const restartsIn = (text: string) => (text.match(/(?<=tscluster )service restart \w+/g) ?? []).sort();
  let before: readonly string[];
  let printed: string;

  beforeAll(async () => {
    await setUp(guest, 'ufw', '25b9f8c8', 'plain');
    await guest.ok(['init', '--advertise-addr', guest.address]);
    await guest.ok(bePatient);
    await create(guest, 'plain', idle);
    for (const runtime of ['crun', 'runc']) await create(guest, runtime, ['--runtime', runtime, ...idle]);
    expect([await runtimeOf(guest, 'plain'), await scoreOf('plain')]).toEqual(['crun', '-998']);
    before = await pids(guest);
    printed = await install([guest]);
  });
  afterAll(() => guest.destroy());

  test("the same processes run, and so does the host's own HAProxy", async () => {
    expect(await pids(guest)).toEqual(before);
    expect(await guest.sh('systemctl is-active haproxy')).toBe('active\n');
  });

  test('the printed restarts end the protection from the OOM killer, and crun stays where it is named', async () => {
    expect(restartsIn(printed)).toEqual(['service restart crun', 'service restart plain']);
    for (const command of restartsIn(printed)) await guest.ok(command.split(' '));
    expect([await runtimeOf(guest, 'plain'), await scoreOf('plain')]).toEqual(['runc', '0']);
    expect([await runtimeOf(guest, 'crun'), await scoreOf('crun')]).toEqual(['crun', '1']);
    expect(restartsIn((await guest.cli(['doctor'])).stdout)).toEqual([]);
  });
});
