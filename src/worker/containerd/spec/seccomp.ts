/**
 * Docker's default system call filter as data, resolved for one container: the base list, then the
 * groups its capabilities, architecture and kernel allow. Pure.
 */

import { BoundedCache } from '../../../lib/bounded-cache.ts';

export interface SeccompRule {
  readonly names: readonly string[];
  readonly action: string;
  readonly errnoRet?: number;
  readonly args?: readonly {
    readonly index: number;
    readonly value: number;
    readonly valueTwo?: number;
    readonly op: string;
  }[];
}

export interface Seccomp {
  readonly defaultAction: string;
  readonly defaultErrnoRet: number;
  readonly architectures: readonly string[];
  readonly syscalls: readonly SeccompRule[];
}

const eperm = 1;
const enosys = 38;
const allow = { action: 'SCMP_ACT_ALLOW' };
const refuse = { action: 'SCMP_ACT_ERRNO', errnoRet: eperm };

const base = `accept accept4 access adjtimex alarm bind brk cachestat capget capset chdir chmod chown chown32
clock_adjtime clock_adjtime64 clock_getres clock_getres_time64 clock_gettime clock_gettime64 clock_nanosleep
clock_nanosleep_time64 close close_range connect copy_file_range creat dup dup2 dup3 epoll_create epoll_create1 epoll_ctl
epoll_ctl_old epoll_pwait epoll_pwait2 epoll_wait epoll_wait_old eventfd eventfd2 execve execveat exit exit_group
faccessat faccessat2 fadvise64 fadvise64_64 fallocate fanotify_mark fchdir fchmod fchmodat fchmodat2 fchown fchown32
fchownat fcntl fcntl64 fdatasync fgetxattr flistxattr flock fork fremovexattr fsetxattr fstat fstat64 fstatat64 fstatfs
fstatfs64 fsync ftruncate ftruncate64 futex futex_requeue futex_time64 futex_wait futex_waitv futex_wake futimesat getcpu
getcwd getdents getdents64 getegid getegid32 geteuid geteuid32 getgid getgid32 getgroups getgroups32 getitimer getpeername
getpgid getpgrp getpid getppid getpriority getrandom getresgid getresgid32 getresuid getresuid32 getrlimit
get_robust_list getrusage getsid getsockname getsockopt get_thread_area gettid gettimeofday getuid getuid32 getxattr
getxattrat inotify_add_watch inotify_init inotify_init1 inotify_rm_watch io_cancel ioctl io_destroy io_getevents
io_pgetevents io_pgetevents_time64 ioprio_get ioprio_set io_setup io_submit ipc kill landlock_add_rule
landlock_create_ruleset landlock_restrict_self lchown lchown32 lgetxattr link linkat listen listmount listxattr
listxattrat llistxattr _llseek lremovexattr lseek lsetxattr lstat lstat64 madvise map_shadow_stack membarrier memfd_create
memfd_secret mincore mkdir mkdirat mknod mknodat mlock mlock2 mlockall mmap mmap2 mprotect mq_getsetattr mq_notify mq_open
mq_timedreceive mq_timedreceive_time64 mq_timedsend mq_timedsend_time64 mq_unlink mremap mseal msgctl msgget msgrcv msgsnd
msync munlock munlockall munmap name_to_handle_at nanosleep newfstatat _newselect open openat openat2 pause pidfd_open
pidfd_send_signal pipe pipe2 pkey_alloc pkey_free pkey_mprotect poll ppoll ppoll_time64 prctl pread64 preadv preadv2
prlimit64 process_mrelease pselect6 pselect6_time64 pwrite64 pwritev pwritev2 read readahead readlink readlinkat readv recv
recvfrom recvmmsg recvmmsg_time64 recvmsg remap_file_pages removexattr removexattrat rename renameat renameat2
restart_syscall rmdir rseq rt_sigaction rt_sigpending rt_sigprocmask rt_sigqueueinfo rt_sigreturn rt_sigsuspend
rt_sigtimedwait rt_sigtimedwait_time64 rt_tgsigqueueinfo sched_getaffinity sched_getattr sched_getparam
sched_get_priority_max sched_get_priority_min sched_getscheduler sched_rr_get_interval sched_rr_get_interval_time64
sched_setaffinity sched_setattr sched_setparam sched_setscheduler sched_yield seccomp select semctl semget semop
semtimedop semtimedop_time64 send sendfile sendfile64 sendmmsg sendmsg sendto setfsgid setfsgid32 setfsuid setfsuid32
setgid setgid32 setgroups setgroups32 setitimer setpgid setpriority setregid setregid32 setresgid setresgid32 setresuid
setresuid32 setreuid setreuid32 setrlimit set_robust_list setsid setsockopt set_thread_area set_tid_address setuid
setuid32 setxattr setxattrat shmat shmctl shmdt shmget shutdown sigaltstack signalfd signalfd4 sigprocmask sigreturn
socketcall socketpair splice stat stat64 statfs statfs64 statmount statx symlink symlinkat sync sync_file_range syncfs
sysinfo tee tgkill time timer_create timer_delete timer_getoverrun timer_gettime timer_gettime64 timer_settime
timer_settime64 timerfd_create timerfd_gettime timerfd_gettime64 timerfd_settime timerfd_settime64 times tkill truncate
truncate64 ugetrlimit umask uname unlink unlinkat uretprobe utime utimensat utimensat_time64 utimes vfork vmsplice wait4
waitid waitpid write writev`;

/** The system calls that are allowed when the container has the capability. */
const byCapability: Readonly<Record<string, string>> = {
  CAP_DAC_READ_SEARCH: 'open_by_handle_at',
  CAP_SYS_ADMIN: `bpf clone clone3 fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie lsm_get_self_attr
    lsm_list_modules lsm_set_self_attr mount mount_setattr move_mount open_tree perf_event_open quotactl quotactl_fd
    setdomainname sethostname setns syslog umount umount2 unshare`,
  CAP_SYS_BOOT: 'reboot',
  CAP_SYS_CHROOT: 'chroot',
  CAP_SYS_MODULE: 'delete_module init_module finit_module',
  CAP_SYS_PACCT: 'acct',
  CAP_SYS_PTRACE: 'kcmp pidfd_getfd process_madvise process_vm_readv process_vm_writev ptrace',
  CAP_SYS_RAWIO: 'iopl ioperm',
  CAP_SYS_TIME: 'settimeofday stime clock_settime clock_settime64',
  CAP_SYS_TTY_CONFIG: 'vhangup',
  CAP_SYS_NICE: 'get_mempolicy mbind set_mempolicy set_mempolicy_home_node',
  CAP_SYSLOG: 'syslog',
  CAP_BPF: 'bpf',
  CAP_PERFMON: 'perf_event_open',
};

/** The system calls that no capability allows. Calls that the kernel has dropped need no entry. */
const forbidden = `add_key io_uring_enter io_uring_register io_uring_setup kexec_file_load kexec_load keyctl migrate_pages
move_pages pivot_root request_key swapoff swapon sysfs uselib userfaultfd ustat vm86 vm86old`;

const byArchitecture: Readonly<Record<string, string>> = {
  arm: 'arm_fadvise64_64 arm_sync_file_range sync_file_range2 breakpoint cacheflush set_tls',
  arm64: 'arm_fadvise64_64 arm_sync_file_range sync_file_range2 breakpoint cacheflush set_tls',
  x64: 'arch_prctl modify_ldt',
  ia32: 'modify_ldt',
  s390x: 's390_pci_mmio_read s390_pci_mmio_write s390_runtime_instr',
  riscv64: 'riscv_flush_icache riscv_hwprobe',
  ppc64: 'sync_file_range2 swapcontext',
};

/**
 * The architectures that the filter lists, by the host's. The kernel kills a program of an
 * architecture that is not listed.
 */
const architectures: Readonly<Record<string, string>> = {
  x64: 'SCMP_ARCH_X86_64 SCMP_ARCH_X86 SCMP_ARCH_X32',
  ia32: 'SCMP_ARCH_X86',
  arm64: 'SCMP_ARCH_AARCH64 SCMP_ARCH_ARM',
  arm: 'SCMP_ARCH_ARM',
  ppc64: 'SCMP_ARCH_PPC64LE',
  s390x: 'SCMP_ARCH_S390X SCMP_ARCH_S390',
  riscv64: 'SCMP_ARCH_RISCV64',
};

/** personality(2) values that change nothing an attacker could use. */
const personalities = [0x0, 0x0008, 0x20000, 0x20008, 0xffffffff];
/** CLONE_NEW*: new namespaces need CAP_SYS_ADMIN. */
const cloneNamespaceFlags = [0x20000, 0x2000000, 0x4000000, 0x8000000, 0x10000000, 0x20000000, 0x40000000];
const addressFamilies = { alg: 38, vsock: 40 } as const;

export interface SeccompContext {
  /** Node's name of the architecture. */
  readonly arch: string;
  /** `6.1.0-18-amd64`. */
  readonly kernel: string;
  readonly capabilities: readonly string[];
  readonly isRunc?: boolean | undefined;
}

/** Caches the filters, because nearly all containers of a node have the same one. */
const filters = new BoundedCache<string, Seccomp>(8);

export function defaultSeccomp(context: SeccompContext): Seccomp {
  const key = JSON.stringify(context);
  const filter = filters.get(key) ?? resolveFilter(context);
  filters.set(key, filter);
  // Only x64 gets the short form. runc takes a call for a newer one only if its number is above all
  // listed ones, and 32-bit ARM has very high numbers.
  return context.isRunc === true && context.arch === 'x64' ? shortenForRunc(filter) : filter;
}

function resolveFilter(context: SeccompContext): Seccomp {
  const { arch, capabilities } = context;
  const has = (name: string) => capabilities.includes(name);
  const names = new Set(words(base));
  for (const name of words(byArchitecture[arch] ?? '')) names.add(name);
  for (const [capability, list] of Object.entries(byCapability)) {
    if (has(capability)) for (const name of words(list)) names.add(name);
  }
  if (isAtLeast(context.kernel, 4, 8)) {
    for (const name of ['ptrace', 'process_vm_readv', 'process_vm_writev']) names.add(name);
  }
  // clone has rules for its flags. ENOSYS from clone3 makes C libraries fall back to clone.
  const known = new Set([forbidden, ...Object.values(byCapability)].flatMap(words));
  const refused = [...known].filter((name) => !names.has(name) && !name.startsWith('clone'));
  return {
    // A call that is newer than this list, or than the host's libseccomp, must look unimplemented,
    // or programs do not fall back to an older one. runc sees to that by itself, crun does not.
    defaultAction: 'SCMP_ACT_ERRNO',
    defaultErrnoRet: enosys,
    architectures: words(architectures[arch] ?? ''),
    syscalls: [
      { names: [...names].sort(), ...allow },
      { names: refused.sort(), ...refuse },
      ...argumentRules(arch, has('CAP_SYS_ADMIN')),
    ],
  };
}

/**
 * Gives the filter Docker's shorter form, which allows the same calls. runc compiles the filter
 * again for each health check, and needs no list of refusals: it makes newer calls look
 * unimplemented itself.
 */
function shortenForRunc(filter: Seccomp): Seccomp {
  const allowed = filter.syscalls.filter(({ action }) => action === allow.action);
  const hasClone3 = allowed.some(({ names }) => names.includes('clone3'));
  const syscalls = hasClone3 ? allowed : [...allowed, { names: ['clone3'], ...refuse, errnoRet: enosys }];
  return { ...filter, defaultErrnoRet: eperm, syscalls };
}

/**
 * Returns the rules that depend on a call's arguments. Each value or range has its own rule,
 * because libseccomp takes at most one comparison per argument and rule.
 */
function argumentRules(arch: string, admin: boolean): readonly SeccompRule[] {
  const first = (name: string, op: string, value: number) => ({ names: [name], args: [{ index: 0, value, op }] });
  const { alg, vsock } = addressFamilies;
  const rules = [
    ...personalities.map((value) => ({ ...first('personality', 'SCMP_CMP_EQ', value), ...allow })),
    { ...first('socket', 'SCMP_CMP_LT', alg), ...allow },
    { ...first('socket', 'SCMP_CMP_EQ', alg), ...refuse },
    { ...first('socket', 'SCMP_CMP_EQ', alg + 1), ...allow },
    { ...first('socket', 'SCMP_CMP_EQ', vsock), ...refuse },
    { ...first('socket', 'SCMP_CMP_GT', vsock), ...allow },
  ];
  if (admin) return rules;
  // s390 has clone's flags in its second argument.
  const index = arch === 's390x' ? 1 : 0;
  const clone = (mask: number, flags: number) => ({
    names: ['clone'],
    args: [{ index, value: mask, valueTwo: flags, op: 'SCMP_CMP_MASKED_EQ' }],
  });
  const all = cloneNamespaceFlags.reduce((mask, flag) => mask | flag);
  return [
    ...rules,
    { ...clone(all, 0), ...allow },
    ...cloneNamespaceFlags.map((flag) => ({ ...clone(flag, flag), ...refuse })),
  ];
}

function words(text: string): readonly string[] {
  return text.split(/\s+/).filter((word) => word !== '');
}

/**
 * Whether a release is `major.minor` or later. `release` begins with its version: `6.1.0-18-amd64`.
 */
export function isAtLeast(release: string, major: number, minor: number): boolean {
  const [, a, b] = /^(\d+)\.(\d+)/.exec(release) ?? [];
  const have = [Number(a ?? 0), Number(b ?? 0)] as const;
  return have[0] > major || (have[0] === major && have[1] >= minor);
}
