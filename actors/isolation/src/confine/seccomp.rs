//! Filters of system calls. A refused call fails with `EPERM`.

use std::collections::BTreeMap;
use std::io;

use libc::*;
use seccompiler::SeccompCmpOp::{self, Eq, MaskedEq, Ne};
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCondition, SeccompFilter,
    SeccompRule,
};

use crate::confine::user::User;

const REFUSE: SeccompAction = SeccompAction::Errno(EPERM as u32);

/// The first call that was not considered for these lists. Calls of the x32 ABI are above it, too.
const FIRST_UNKNOWN: u32 = 453;

/// The only calls of an engine.
#[rustfmt::skip]
const ENGINE: &[c_long] = &[
    SYS_read, SYS_write, SYS_close, SYS_mmap, SYS_munmap, SYS_mremap, SYS_madvise, SYS_brk,
    SYS_futex, SYS_clock_gettime, SYS_gettimeofday, SYS_getrandom, SYS_getrusage, SYS_rt_sigreturn,
    SYS_restart_syscall, SYS_exit, SYS_exit_group,
];

/// The calls that no program may make.
#[rustfmt::skip]
const NEVER: &[c_long] = &[
    SYS_mount, SYS_umount2, SYS_pivot_root, SYS_chroot, SYS_open_tree, SYS_move_mount, SYS_fsopen,
    SYS_fsconfig, SYS_fsmount, SYS_fspick, SYS_mount_setattr, SYS_unshare, SYS_setns, SYS_ptrace,
    SYS_process_vm_readv, SYS_process_vm_writev, SYS_process_madvise, SYS_pidfd_getfd, SYS_kcmp,
    SYS_io_uring_setup, SYS_io_uring_enter, SYS_io_uring_register, SYS_bpf, SYS_keyctl, SYS_add_key,
    SYS_request_key, SYS_userfaultfd, SYS_perf_event_open, SYS_open_by_handle_at, SYS_syslog,
    SYS_init_module, SYS_finit_module, SYS_delete_module, SYS_kexec_load, SYS_reboot, SYS_swapon,
    SYS_swapoff, SYS_acct, SYS_quotactl, SYS_fanotify_init,
];

/// The further calls of a program without namespaces. Each affects only the caller, or is checked
/// by Landlock. The calls that change modes, owners and times are not.
#[rustfmt::skip]
const CONTAINED: &[c_long] = &[
    SYS_execve, SYS_close_range, SYS_readv, SYS_writev, SYS_pread64, SYS_pwrite64,
    SYS_lseek, SYS_fstat, SYS_newfstatat, SYS_statx, SYS_statfs, SYS_fstatfs, SYS_faccessat,
    SYS_faccessat2, SYS_readlinkat, SYS_getdents64, SYS_getcwd, SYS_chdir, SYS_fchdir, SYS_mkdirat,
    SYS_unlinkat, SYS_renameat2, SYS_symlinkat, SYS_linkat, SYS_ftruncate, SYS_fsync, SYS_fdatasync,
    SYS_flock, SYS_umask, SYS_dup, SYS_dup3, SYS_pipe2, SYS_copy_file_range, SYS_mprotect,
    SYS_msync, SYS_ppoll, SYS_pselect6, SYS_epoll_create1, SYS_epoll_ctl, SYS_epoll_pwait,
    SYS_eventfd2, SYS_sendto, SYS_recvfrom, SYS_getsockname, SYS_getsockopt, SYS_shutdown,
    SYS_rt_sigaction, SYS_rt_sigprocmask, SYS_rt_sigsuspend, SYS_rt_sigtimedwait, SYS_sigaltstack,
    SYS_nanosleep, SYS_clock_nanosleep, SYS_clock_getres, SYS_setitimer, SYS_getitimer, SYS_times,
    SYS_getpid, SYS_getppid, SYS_gettid, SYS_getuid, SYS_geteuid, SYS_getgid, SYS_getegid,
    SYS_getresuid, SYS_getresgid, SYS_getgroups, SYS_uname, SYS_sysinfo, SYS_sched_yield,
    SYS_sched_getaffinity, SYS_set_tid_address, SYS_set_robust_list, SYS_rseq, SYS_wait4,
    // The filter of all programs answers this one with `ENOSYS`.
    SYS_clone3,
];

#[cfg(target_arch = "x86_64")]
#[rustfmt::skip]
const CONTAINED_ON_THIS_PROCESSOR: &[c_long] = &[
    SYS_creat, SYS_stat, SYS_lstat, SYS_access, SYS_readlink, SYS_mkdir, SYS_rmdir,
    SYS_unlink, SYS_rename, SYS_renameat, SYS_symlink, SYS_link, SYS_dup2, SYS_pipe, SYS_poll,
    SYS_select, SYS_epoll_wait, SYS_alarm, SYS_pause, SYS_time, SYS_getpgrp, SYS_arch_prctl,
    SYS_sendfile, SYS_fadvise64,
];
#[cfg(not(target_arch = "x86_64"))]
const CONTAINED_ON_THIS_PROCESSOR: &[c_long] = &[];

/// The calls that open a file, each with the position of its flags.
const OPENING: &[(c_long, u8)] = &[
    (SYS_openat, 2),
    #[cfg(target_arch = "x86_64")]
    (SYS_open, 1),
];

/// The calls that read extended attributes, which Landlock does not check.
const ATTRIBUTES: &[c_long] =
    &[SYS_getxattr, SYS_lgetxattr, SYS_fgetxattr, SYS_listxattr, SYS_llistxattr, SYS_flistxattr];

/// The calls that change a mode, each with the position of that mode.
const CHANGING_MODES: &[(c_long, u8)] = &[
    (SYS_fchmod, 1),
    (SYS_fchmodat, 2),
    #[cfg(target_arch = "x86_64")]
    (SYS_chmod, 1),
];

/// A list of calls. A call with rules matches if one of them does.
struct Calls(BTreeMap<c_long, Vec<SeccompRule>>);

impl Calls {
    fn of(lists: &[&[c_long]]) -> Self {
        Self(lists.concat().into_iter().map(|call| (call, Vec::new())).collect())
    }

    /// Adds a call for the case that all conditions on its arguments hold.
    fn add(&mut self, call: c_long, conditions: &[(u8, SeccompCmpOp, c_int)]) -> io::Result<()> {
        let conditions = conditions.iter().cloned().map(|(argument, comparison, value)| {
            SeccompCondition::new(
                argument,
                SeccompCmpArgLen::Dword,
                comparison,
                value.cast_unsigned().into(),
            )
        });
        self.add_rule(call, conditions)
    }

    /// Adds a call for the case that some of its arguments are null pointers.
    fn add_for_null(&mut self, call: c_long, arguments: &[u8]) -> io::Result<()> {
        let is_null = |at: &u8| SeccompCondition::new(*at, SeccompCmpArgLen::Qword, Eq, 0);
        self.add_rule(call, arguments.iter().map(is_null))
    }

    fn add_rule(
        &mut self,
        call: c_long,
        conditions: impl Iterator<Item = Result<SeccompCondition, BackendError>>,
    ) -> io::Result<()> {
        let rule = conditions.collect::<Result<_, _>>().and_then(SeccompRule::new);
        self.0.entry(call).or_default().push(rule.map_err(io::Error::other)?);
        Ok(())
    }

    fn compile(self, listed: SeccompAction, others: SeccompAction) -> io::Result<BpfProgram> {
        let processor = std::env::consts::ARCH.try_into().map_err(io::Error::other)?;
        SeccompFilter::new(self.0, others, listed, processor)
            .and_then(BpfProgram::try_from)
            .map_err(io::Error::other)
    }

    fn allow_only(self) -> io::Result<()> {
        seccompiler::apply_filter(&self.compile(SeccompAction::Allow, REFUSE)?)
            .map_err(io::Error::other)
    }
}

/// Installs the filter of an engine.
pub(crate) fn engine() -> io::Result<()> {
    let mut calls = Calls::of(&[ENGINE]);
    // In a debug build, the standard library checks a descriptor before it closes it.
    calls.add(SYS_fcntl, &[(1, Eq, F_GETFD)])?;
    calls.allow_only()
}

/// Installs the filter of all programs.
pub(crate) fn program() -> io::Result<()> {
    let mut calls = Calls::of(&[NEVER]);
    // All other namespaces need the capabilities that this one would give.
    calls.add(SYS_clone, &[(0, MaskedEq(CLONE_NEWUSER as u64), CLONE_NEWUSER)])?;
    // A network namespace does not confine every family, for example not `AF_VSOCK`.
    calls
        .add(SYS_socket, &[AF_UNIX, AF_INET, AF_INET6, AF_NETLINK].map(|family| (0, Ne, family)))?;
    calls.add(SYS_socket, &[(0, Eq, AF_NETLINK), (2, Ne, NETLINK_ROUTE)])?;
    calls.add(SYS_socketpair, &[(0, Ne, AF_UNIX)])?;
    // Another line discipline of a terminal would load a rarely used driver of the kernel.
    calls.add(SYS_ioctl, &[(1, Eq, TIOCSETD as c_int)])?;
    // A filter cannot read the flags of `clone3`. After `ENOSYS`, the C library uses an older call.
    let step = |code: u32, k, jt, jf| seccompiler::sock_filter { code: code as u16, k, jt, jf };
    let mut filter = vec![
        step(BPF_LD | BPF_W | BPF_ABS, 0, 0, 0),
        step(BPF_JMP | BPF_JGE | BPF_K, FIRST_UNKNOWN, 1, 0),
        step(BPF_JMP | BPF_JEQ | BPF_K, SYS_clone3 as u32, 0, 1),
        step(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS as u32, 0, 0),
    ];
    filter.extend(calls.compile(REFUSE, SeccompAction::Allow)?);
    seccompiler::apply_filter(&filter).map_err(io::Error::other)
}

/// Installs the second filter of a program that shares the host's processes, network and mounts.
pub(crate) fn without_namespaces(user: User) -> io::Result<()> {
    // `ls` and `cp` accept in silence that a file system has no attributes.
    let unsupported = SeccompAction::Errno(EOPNOTSUPP as u32);
    seccompiler::apply_filter(
        &Calls::of(&[ATTRIBUTES]).compile(unsupported, SeccompAction::Allow)?,
    )
    .map_err(io::Error::other)?;
    let mut calls = Calls::of(&[ENGINE, CONTAINED, CONTAINED_ON_THIS_PROCESSOR, ATTRIBUTES]);
    if user.is_unique() {
        // Only the owner can change a mode, and this user owns only the program's files.
        for &(call, mode) in CHANGING_MODES {
            calls.add(call, &[(mode, MaskedEq((S_ISUID | S_ISGID).into()), 0)])?;
        }
        // Without a path, the call changes an open file, which Landlock has checked.
        calls.add_for_null(SYS_utimensat, &[1])?;
    } else {
        // The user may own files that are only readable here, so it can set only the current time.
        calls.add_for_null(SYS_utimensat, &[1, 2])?;
    }
    // Landlock ignores an open for neither reading nor writing, and before Linux 6.2 also `O_TRUNC`.
    // Together they would empty any file of the user.
    let mode = O_WRONLY | O_RDWR;
    for &(call, flags) in OPENING {
        for (mask, value) in [(mode | O_TRUNC, O_RDONLY), (mode, O_WRONLY), (mode, O_RDWR)] {
            calls.add(call, &[(flags, MaskedEq(mask as u64), value)])?;
        }
    }
    let own = std::process::id().cast_signed();
    calls.add(SYS_kill, &[(0, Eq, own)])?;
    calls.add(SYS_tgkill, &[(0, Eq, own)])?;
    calls.add(SYS_prlimit64, &[(0, Eq, 0)])?;
    calls.add(SYS_prctl, &[(0, Eq, PR_SET_NAME)])?;
    calls.add(SYS_clone, &[(0, MaskedEq(CLONE_THREAD as u64), CLONE_THREAD)])?;
    // A datagram socket could send to any path of the host.
    calls.add(SYS_socketpair, &[(1, MaskedEq(0xf), SOCK_STREAM)])?;
    // Among the others is `F_SETOWN`, which sends signals to any process.
    for command in
        [F_DUPFD, F_DUPFD_CLOEXEC, F_GETFD, F_SETFD, F_GETFL, F_SETFL, F_GETLK, F_SETLK, F_SETLKW]
    {
        calls.add(SYS_fcntl, &[(1, Eq, command)])?;
    }
    for request in [TCGETS, TIOCGWINSZ, FIONREAD, FIONBIO, FIOCLEX, FIONCLEX] {
        calls.add(SYS_ioctl, &[(1, Eq, request as c_int)])?;
    }
    calls.allow_only()
}
