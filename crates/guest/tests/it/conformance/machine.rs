//! The process, its threads, its limits and its clocks.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::{Report, conformance};
use crate::raw::{self, Register, call, fd, owned, syscall};

conformance!(
    identity,
    threads,
    signals,
    clocks,
    limits,
    thread_limit,
    broken_pipes,
    credentials,
    scheduling,
    interfaces
);

fn identity(report: &mut Report, _: &Path) {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let field = |name: &str| {
        status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok())
    };
    for (name, id) in [
        ("Pid:", call!(SYS_getpid)),
        ("PPid:", call!(SYS_getppid)),
        ("Uid:", call!(SYS_getuid)),
        ("Gid:", call!(SYS_getgid)),
        ("Gid:", call!(SYS_getegid)),
    ] {
        report.fact(name, id.ok() == field(name));
    }
    report.add("groups", call!(SYS_getgroups, -1));
    let mut names = [[0_u8; 65]; 6];
    call!(SYS_uname, &mut names).unwrap();
    let [system, host, release, ..] =
        names.map(|name| String::from_utf8_lossy(&name).trim_end_matches('\0').to_owned());
    let setting =
        |name: &str| fs::read_to_string(Path::new("/proc/sys/kernel").join(name)).unwrap().trim().to_owned();
    report.fact("names", (system, host == setting("hostname"), release == setting("osrelease")));
    report.fact(
        "fresh UUIDs",
        (setting("random/uuid") != setting("random/uuid"), setting("random/boot_id").len()),
    );
    let mut memory = [0_u64; 14];
    report.add("memory", call!(SYS_sysinfo, &mut memory).map(|_| memory[4] >= memory[5] && memory[5] > 0));
    report.add("random bytes", call!(SYS_getrandom, &mut names[0], 65));
    report.add("fields of stat", fs::read_to_string("/proc/self/stat").map(|stat| stat.split(' ').count()));
    report.add(
        "the binary",
        File::open(std::env::current_exe().unwrap()).and_then(|mut binary| {
            let mut magic = [0; 4];
            binary.read_exact(&mut magic).map(|()| magic)
        }),
    );
    report.add("children", call!(SYS_wait4, -1));
}

fn credentials(report: &mut Report, _: &Path) {
    let (user, group, mut ids) = (call!(SYS_getuid).unwrap(), call!(SYS_getgid).unwrap(), [0_u32; 3]);
    for (calls, own) in [
        ([libc::SYS_getresuid, libc::SYS_setuid, libc::SYS_setreuid, libc::SYS_setresuid], user),
        ([libc::SYS_getresgid, libc::SYS_setgid, libc::SYS_setregid, libc::SYS_setresgid], group),
    ] {
        let result = syscall(calls[0], &ids.each_mut().map(Register::value));
        report.add("own ids", result.map(|_| ids.map(|id| i64::from(id) == own)));
        report.fact("set again", calls[1..].iter().all(|call| syscall(*call, &[own; 3]).is_ok()));
    }
    let mut header = [0_u32; 2];
    report.add("version of capabilities", call!(SYS_capget, &mut header).map(|_| header[0]));
}

fn interfaces(report: &mut Report, _: &Path) {
    let all = raw::interfaces();
    report.fact("loopback", all.iter().find(|(_, address, _)| address.is_loopback()));
}

fn scheduling(report: &mut Report, _: &Path) {
    let mut priority = 7;
    report
        .add("policy", call!(SYS_sched_getscheduler, 0).map(|policy| policy != i64::from(libc::SCHED_FIFO)));
    report.add("priority", call!(SYS_sched_getparam, 0, &mut priority).map(|_| priority));
    report.add("no policy", call!(SYS_sched_setscheduler, 0, 99, &0));
    report.add("no priority", call!(SYS_sched_setscheduler, 0, libc::SCHED_OTHER, &1));
    report.add("the only priority", call!(SYS_sched_setparam, 0, &0));
    report.add("another priority", call!(SYS_sched_setparam, 0, &1));
    report.add("time slice", call!(SYS_sched_rr_get_interval, 0, &mut [0_i64; 2]));
    for policy in [libc::SCHED_OTHER, libc::SCHED_FIFO, 99] {
        report.add("least", call!(SYS_sched_get_priority_min, policy));
        report.add("most", call!(SYS_sched_get_priority_max, policy));
    }
    report.add("requeue", call!(SYS_futex, &1_u32, libc::FUTEX_CMP_REQUEUE, 1, 1, &0_u32, 1));
    report.add("changed before", call!(SYS_futex, &1_u32, libc::FUTEX_CMP_REQUEUE, 1, 1, &0_u32, 2));
}

fn threads(report: &mut Report, _: &Path) {
    let (mut name, mut allowed, mut processor) = ([0_u8; 16], [0_u64; 16], 99_u32);
    call!(SYS_prctl, libc::PR_SET_NAME, c"a name that is too long").unwrap();
    report.add("name", call!(SYS_prctl, libc::PR_GET_NAME, &mut name).map(|_| name));
    report.add("listed", fs::exists(format!("/proc/self/task/{}", call!(SYS_gettid).unwrap())));
    call!(SYS_sched_getaffinity, 0, 128, &mut allowed).unwrap();
    let word = allowed.iter().position(|word| *word != 0).unwrap();
    let mut one = [0; 16];
    report.add("no processor", call!(SYS_sched_setaffinity, 0, 128, &one));
    one[word] = 1_u64 << allowed[word].ilog2();
    report.add("one processor", call!(SYS_sched_setaffinity, 0, 128, &one));
    call!(SYS_getcpu, &mut processor).unwrap();
    report.fact("runs there", one[word] == 1 << (processor % 64));
    report.add("nice", call!(SYS_setpriority, 0, 0, 19).and_then(|_| call!(SYS_getpriority, 0, 0)));
    report.add("yield", call!(SYS_sched_yield));
    report.add("changed futex", call!(SYS_futex, &1_u32, libc::FUTEX_WAIT, 2));
    report.add("futex in time", call!(SYS_futex, &1_u32, libc::FUTEX_WAIT, 1, &[0_i64, 1000]));
}

fn signals(report: &mut Report, _: &Path) {
    let (process, thread, mut mask) = (call!(SYS_getpid).unwrap(), call!(SYS_gettid).unwrap(), 0_u64);
    let ignore = [1_u64, 0, 0, 0];
    report.add("ignore", call!(SYS_rt_sigaction, libc::SIGUSR1, &ignore, 0, 8));
    report.add("ignore SIGKILL", call!(SYS_rt_sigaction, libc::SIGKILL, &ignore, 0, 8));
    report.add("ignored", call!(SYS_tgkill, process, thread, libc::SIGUSR1));
    report.add("no signal", call!(SYS_tkill, thread, 99));
    call!(SYS_rt_sigprocmask, libc::SIG_SETMASK, &u64::MAX, 0, 8).unwrap();
    report
        .add("all blocked", call!(SYS_rt_sigprocmask, libc::SIG_SETMASK, &0_u64, &mut mask, 8).map(|_| mask));
    report.add("signal stack", call!(SYS_sigaltstack, 0, &mut [0_u64; 3]));
}

fn clocks(report: &mut Report, _: &Path) {
    let (mut time, mut day, mut timer) = ([0_i64; 2], [0_i64; 2], [0_i64; 4]);
    let seconds = call!(SYS_time).unwrap();
    call!(SYS_gettimeofday, &mut day)
        .and_then(|_| call!(SYS_clock_gettime, libc::CLOCK_REALTIME, &mut time))
        .unwrap();
    report.fact("in order", seconds <= day[0] && day[0] <= time[0]);
    report.add("no clock", call!(SYS_clock_gettime, 99, &mut time));
    report.add("resolution", call!(SYS_clock_getres, libc::CLOCK_MONOTONIC, &mut time).map(|_| time[0]));
    report.add("sleep", call!(SYS_nanosleep, &[0_i64, 1000]));
    report.add("no time", call!(SYS_clock_nanosleep, libc::CLOCK_MONOTONIC, 0, &[0_i64, 1_000_000_000]));
    let file: File = owned(call!(SYS_timerfd_create, libc::CLOCK_MONOTONIC));
    call!(SYS_timerfd_settime, fd(&file), 0, &[3600_i64, 0, 0, 1000]).unwrap();
    report.add("expirations", (&file).read(&mut [0; 8]));
    report.add("interval", call!(SYS_timerfd_gettime, fd(&file), &mut timer).map(|_| timer[0]));
    let mut usage = [0_i64; 18];
    report.add("usage", call!(SYS_getrusage, libc::RUSAGE_CHILDREN, &mut usage).map(|_| usage[0]));
    report.add("usage of nobody", call!(SYS_getrusage, 7, &mut usage));
    report.add("ticks", call!(SYS_times, &mut timer).map(|_| timer[2]));
}

fn limits(report: &mut Report, _: &Path) {
    let (mut before, mut now) = ([0_u64; 2], [0_u64; 2]);
    call!(SYS_getrlimit, libc::RLIMIT_NOFILE, &mut before).unwrap();
    report.add("soft above hard", call!(SYS_setrlimit, libc::RLIMIT_NOFILE, &[9_u64, 8]));
    report.add("lower", call!(SYS_setrlimit, libc::RLIMIT_NOFILE, &[40, before[1]]));
    let files: Vec<_> = (0..40).map(|_| File::open(".")).collect();
    report.fact("highest descriptor", files.iter().flatten().map(fd).max());
    report.add("beyond it", File::create("not created").map(drop));
    report.add("raise", call!(SYS_prlimit64, 0, libc::RLIMIT_NOFILE, &before, &mut now).map(|_| now[0]));
    report.add("no file was left", fs::exists("not created"));
    report.add("no resource", call!(SYS_getrlimit, 99, &mut now));
}

fn thread_limit(report: &mut Report, _: &Path) {
    const NOBODY: i32 = 65_534;
    let (spawn, mut before) = (|| thread::Builder::new().spawn(|| ()).map(drop), [0_u64; 2]);
    // Linux exempts root. In some containers, root cannot become another user.
    let is_exempt = call!(SYS_getuid).unwrap() == 0 && call!(SYS_setresuid, NOBODY, NOBODY, 0).is_err();
    call!(SYS_getrlimit, libc::RLIMIT_NPROC, &mut before).unwrap();
    report.add("lower", call!(SYS_setrlimit, libc::RLIMIT_NPROC, &[1, before[1]]));
    report
        .fact("refused", is_exempt || spawn().is_err_and(|error| error.raw_os_error() == Some(libc::EAGAIN)));
    report.add("raise", call!(SYS_setrlimit, libc::RLIMIT_NPROC, &before));
    report.add("another thread", spawn());
}

fn broken_pipes(report: &mut Report, _: &Path) {
    let (mut action, is_raised) = ([0_u64; 4], Arc::new(AtomicBool::new(false)));
    report.add("at first", call!(SYS_rt_sigaction, libc::SIGPIPE, 0, &mut action, 8).map(|_| action[0]));
    signal_hook::flag::register(libc::SIGPIPE, Arc::clone(&is_raised)).unwrap();
    let (mut pipe, socket) = (io::pipe().unwrap().1, UnixStream::pair().unwrap().0);
    report.add("pipe", pipe.write(b"x"));
    report.fact("its signal", is_raised.swap(false, Ordering::Relaxed));
    for flags in [libc::MSG_NOSIGNAL, 0] {
        report.add("socket", call!(SYS_sendto, fd(&socket), b"x", 1, flags));
        report.fact("its signal", is_raised.swap(false, Ordering::Relaxed));
    }
}
