import { describe, expect, test } from 'vitest';
import { defaultCapabilities, resolveCapabilities } from './capabilities.ts';
import { defaultSeccomp } from './seccomp.ts';

const context = { arch: 'x64', kernel: '6.1.0-18-amd64', capabilities: defaultCapabilities };
const allowed = (profile: ReturnType<typeof defaultSeccomp>, name: string) =>
  profile.syscalls.some(
    (rule) => rule.action === 'SCMP_ACT_ALLOW' && rule.args === undefined && rule.names.includes(name),
  );

describe('the system call filter', () => {
  test('a call that it does not know is "not implemented", so that programs fall back', () => {
    const profile = defaultSeccomp(context);
    expect([profile.defaultAction, profile.defaultErrnoRet]).toEqual(['SCMP_ACT_ERRNO', 38]);
    expect(profile.syscalls.flatMap((rule) => rule.names)).not.toContain('clone3');
  });

  test('a call that it forbids is "not permitted", unless a capability opens it', () => {
    const refused = (capabilities: readonly string[]) =>
      defaultSeccomp({ ...context, capabilities }).syscalls.flatMap((rule) =>
        rule.errnoRet === 1 && rule.args === undefined ? rule.names : [],
      );
    expect(refused([])).toEqual(expect.arrayContaining(['mount', 'keyctl', 'io_uring_setup', 'chroot']));
    expect(refused(['CAP_SYS_ADMIN']).filter((name) => ['mount', 'keyctl'].includes(name))).toEqual(['keyctl']);
  });

  test.each([
    ['x64', ['SCMP_ARCH_X86_64', 'SCMP_ARCH_X86', 'SCMP_ARCH_X32']],
    ['arm64', ['SCMP_ARCH_AARCH64', 'SCMP_ARCH_ARM']],
  ])('on %s it covers 32-bit programs', (arch, expected) => {
    expect(defaultSeccomp({ ...context, arch }).architectures).toEqual(expected);
  });

  test('default capabilities do not open dangerous calls', () => {
    const profile = defaultSeccomp(context);
    for (const name of [
      'mount',
      'unshare',
      'setns',
      'bpf',
      'clone',
      'clone3',
      'keyctl',
      'add_key',
      'kexec_load',
      'io_uring_setup',
      'reboot',
      'socket',
      'personality',
      'userfaultfd',
    ]) {
      expect(allowed(profile, name), name).toBe(false);
    }
    for (const name of ['read', 'openat', 'execve', 'futex', 'chroot', 'ptrace', 'arch_prctl', 'epoll_pwait2']) {
      expect(allowed(profile, name), name).toBe(true);
    }
  });

  test('SYS_ADMIN opens mount and clone without the check of its flags', () => {
    const profile = defaultSeccomp({ ...context, capabilities: [...defaultCapabilities, 'CAP_SYS_ADMIN'] });
    expect(allowed(profile, 'mount') && allowed(profile, 'clone') && allowed(profile, 'clone3')).toBe(true);
    expect(profile.syscalls.some((rule) => rule.names.includes('clone') && rule.args !== undefined)).toBe(false);
  });

  test.each([[[]], [defaultCapabilities], [['CAP_SYS_ADMIN']]])(
    'for runc it allows the same calls and ABIs, and refuses the rest (%#)',
    (capabilities) => {
      const [long, short] = [false, true].map((isRunc) => defaultSeccomp({ ...context, capabilities, isRunc }));
      const listAllowed = ({ syscalls }) => syscalls.filter(({ action }) => action !== 'SCMP_ACT_ERRNO');
      expect(listAllowed(short)).toEqual(listAllowed(long));
      expect(short).toMatchObject({
        defaultAction: 'SCMP_ACT_ERRNO',
        defaultErrnoRet: 1,
        architectures: long.architectures,
      });
    },
  );

  test.each(['arm', 'arm64'])('on %s, newer calls look unimplemented under runc too', (arch) => {
    expect(defaultSeccomp({ ...context, arch, isRunc: true }).defaultErrnoRet).toBe(38);
  });

  test('old kernels keep ptrace closed', () => {
    expect(allowed(defaultSeccomp({ ...context, kernel: '4.7.9' }), 'ptrace')).toBe(false);
    expect(allowed(defaultSeccomp({ ...context, kernel: '4.8' }), 'ptrace')).toBe(true);
  });
});

describe('capabilities', () => {
  test.each([
    [[], [], defaultCapabilities],
    [['NET_ADMIN'], [], [...defaultCapabilities, 'CAP_NET_ADMIN']],
    [['cap_kill'], ['ALL'], ['CAP_KILL']],
    [[], ['KILL'], defaultCapabilities.filter((name) => name !== 'CAP_KILL')],
    [['ALL'], ['SYS_ADMIN'], ['CAP_CHOWN']],
  ])('add %j, drop %j', (add, drop, expected) => {
    expect(resolveCapabilities(add, drop, ['CAP_CHOWN', 'CAP_SYS_ADMIN'])).toEqual(expected);
  });

  test('an unknown name is refused', () => {
    expect(() => resolveCapabilities(['FLY'], [])).toThrow('invalid capability: "FLY"');
  });
});
