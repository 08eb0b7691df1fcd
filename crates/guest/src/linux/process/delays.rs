//! Stalls a thread at its start, around a system call, within an exit or an exec, or before an atomic operation or a read of a clock, as a loaded machine can.
//!
//! These sites need no breakpoint. The calls of each thread are sites of their own, so a change of the schedule moves
//! few of their hits.

use std::time::Duration;

use samestep_provider_traits::simulator::{CodeSite, ThreadPoint};

use super::{current, question, recorded_stack, report, stall, wakes, with, with_kernel};
use crate::linux::kernel::{Kernel, ThreadId, WallRead};
use crate::linux::wire::{
    Hit, HitKind, ProcessStep, Reply, Report, SharedSite, SiteFault, SiteMode, SiteReport, Step,
};

/// Runs `call`, the system call with this number, with a possible delay on each side.
pub(crate) fn around_call(number: i64, call: impl FnOnce()) {
    let (has_sites, has_marks) =
        with(|process| (process.kernel.node.delay_sites.is_some(), process.marks.is_some()));
    let is_site = (has_sites || has_marks) && !LOCAL_CALLS.contains(&number);
    let Some(short) = u16::try_from(number).ok().filter(|it| is_site && *it < CALLS) else { return call() };
    let call = || wakes::around_call(short, call);
    let is_killed = || with(|process| process.kernel.thread(current()).signals.is_killed);
    if !has_sites {
        return call();
    }
    let has_rivals = || with(|process| process.kernel.has_concurrent_work());
    if has_rivals() {
        maybe_stall(HitKind::BeforeCall(short));
    } else if CLOCK_CALLS.contains(&number)
        && let Some((site, quiet)) = clock_site()
    {
        if quiet == 0
            && let Some(time) = decide_clock_read(site)
        {
            sleep(site, time);
        }
        count_clock_reads(site, 1);
    }
    // Another thread can end the process during the stall. The call then never happens.
    if is_killed() {
        return;
    }
    call();
    if (TIMED_WAITS.contains(&number) || has_rivals())
        && !is_killed()
        && let Some((site, time)) = decide(HitKind::AfterCall(short), current())
    {
        wakes::around_stall(short, || sleep(site, time));
    }
}

/// A possible delay after a step of an exit or an exec. If there is one, `perform` first makes that step visible.
/// Otherwise no other thread runs, so the caller can perform several steps at once.
pub(crate) fn after_step(step: ProcessStep, perform: impl FnOnce()) {
    let is_site = with(|process| {
        let kernel = &process.kernel;
        // The step itself may wake a thread that waits for a pipe, a socket or a lock.
        let may_wake = step == ProcessStep::ExitDescriptors;
        kernel.node.delay_sites.is_some()
            && (kernel.has_concurrent_work() || may_wake && kernel.has_waiters_for_files())
    });
    if is_site && let Some((site, time)) = decide(HitKind::AfterStep(step), current()) {
        perform();
        let is_exit = matches!(step, ProcessStep::ExitMemory | ProcessStep::ExitDescriptors);
        stall_at(site, time, !is_exit);
    }
}

/// Whether other threads can see the effect of this system call, and it is no part of a lock or a clock.
pub(crate) fn is_io(number: i64) -> bool {
    number != libc::SYS_futex && !LOCAL_CALLS.contains(&number) && !CLOCK_CALLS.contains(&number)
}

/// The site of the running thread's clock reads if they are counted, and the number of reads before the next that needs
/// [a decision](decide_clock_read). A program can read a clock a million times, so most reads stay in the vDSO.
pub(crate) fn clock_site() -> Option<(u32, u64)> {
    let site = site_of(HitKind::ClockRead, current());
    match mode_of(site) {
        _ if !with(|process| process.kernel.has_clock_sites()) => None,
        SiteMode::Off => None,
        SiteMode::Survey => Some((site, u64::MAX)),
        _ => Some((site, with(|process| process.quiet_reads.get(&site).copied().unwrap_or(0)))),
    }
}

/// A thread has made `count` reads at a [`clock_site`].
pub(crate) fn count_clock_reads(site: u32, count: u64) {
    if mode_of(site) == SiteMode::Survey {
        report(Report::Site(SiteReport::ClockReads(site, count)));
    } else {
        with(|process| _ = process.quiet_reads.entry(site).and_modify(|it| *it = it.saturating_sub(count)));
    }
}

/// Decides about the next read at a [`clock_site`], which is then a quiet one. Returns its delay, if it has one.
pub(crate) fn decide_clock_read(site: u32) -> Option<Duration> {
    let fault = decide_hit(site, HitKind::ClockRead, current());
    with(|process| {
        process.send(Step::SkipHits(site));
        match process.receive() {
            Reply::Decisions(skipped) => process.quiet_reads.insert(site, 1 + skipped[0]),
            reply => unreachable!("the node must answer with a number, not with {reply:?}"),
        };
    });
    if let Some(SiteFault::Stall(time)) = fault { Some(time) } else { None }
}

/// `context` is [`Visit::context`](crate::linux::kernel::Visit::context).
pub(crate) fn before_atomic(context: usize) {
    if with(|process| process.kernel.node.delay_sites.is_some() && process.kernel.has_several_threads()) {
        maybe_stall(HitKind::Atomic(u32::try_from(context).unwrap_or(0)));
    }
}

/// Decides whether a thread that the calling one has created starts late.
pub(crate) fn plan_start(thread: ThreadId) {
    question::note_creation(thread);
    wakes::note_thread(site_of(HitKind::Start, thread), thread);
    if let Some(delay) = decide(HitKind::Start, thread) {
        with_kernel(|kernel| kernel.node.late_starts.insert(thread, delay));
    }
}

/// Decides whether the process `id` is late with the stop that `signal` is about to cause.
pub(crate) fn plan_stop(id: u32, signal: u8) {
    if with_kernel(|kernel| kernel.would_stop(id, signal))
        && let Some((_, time)) = decide(HitKind::AfterStep(ProcessStep::StopSignal), current())
    {
        with_kernel(|kernel| kernel.delay_stop(id, time));
    }
}

/// Precedes each read of the wall clock by a system call.
pub(crate) fn before_wall_read() {
    match with_kernel(Kernel::begin_wall_read) {
        WallRead::Plain => {}
        WallRead::Probed(time) => report(Report::Site(SiteReport::WallRead(time))),
        WallRead::Ticked { wait, time } => {
            report(Report::Ticked { thread: current().number(), wait, time, stack: recorded_stack() });
        }
    }
}

/// The calling thread is new.
pub(crate) fn await_start() {
    if let Some((site, time)) = with(|process| process.kernel.node.late_starts.remove(&current())) {
        sleep(site, time);
    }
}

/// Asks the node about the hit of a chosen site.
pub(crate) fn decide_hit(site: u32, kind: HitKind, thread: ThreadId) -> Option<SiteFault> {
    if question::is_open() {
        return None;
    }
    let stack = recorded_stack();
    let hit = with_kernel(|kernel| Hit {
        site,
        is_during_stall: !kernel.node.stalls.is_empty() || !kernel.node.late_starts.is_empty(),
        process: kernel.process.id,
        thread: thread.number(),
        is_leader: kernel.is_leader(kernel.process.id),
        kind,
        stack,
    });
    let fault = with(|process| {
        process.send(Step::Hit(hit));
        match process.receive() {
            Reply::Fault(fault) => fault,
            reply => unreachable!("the node must answer with a fault, not with {reply:?}"),
        }
    });
    fault.inspect(|_| question::note_stall())
}

/// A thread that has lost its CPU does not get it back by a signal.
pub(crate) fn sleep(site: u32, time: Duration) {
    stall_at(site, time, true);
}

/// The last thread of an exiting process is killed already, so its stall must not end by that.
fn stall_at(site: u32, time: Duration, is_killable: bool) {
    with_kernel(|kernel| kernel.node.stalls.insert(current(), site));
    let end = with_kernel(|kernel| kernel.clocks().monotonic) + time;
    let rest = || {
        with(|process| {
            let rest = end.saturating_sub(process.kernel.clocks().monotonic);
            let is_cut_short = is_killable && process.kernel.thread(current()).signals.is_killed
                || process.inquiry.as_ref().is_some_and(question::Inquiry::ends_stalls);
            (!rest.is_zero() && !is_cut_short).then_some(rest)
        })
    };
    while let Some(rest) = rest() {
        stall(rest);
    }
    with_kernel(|kernel| kernel.node.stalls.remove(&current()));
}

pub(super) fn maybe_stall(kind: HitKind) {
    if let Some((site, time)) = decide(kind, current()) {
        sleep(site, time);
    }
}

/// Returns the site and its delay, if this hit has one.
pub(super) fn decide(kind: HitKind, thread: ThreadId) -> Option<(u32, Duration)> {
    let site = site_of(kind, thread);
    let mode = mode_of(site);
    if mode == SiteMode::Survey {
        report(Report::Site(match kind {
            HitKind::Atomic(_) => {
                SiteReport::Shared(vec![SharedSite { site, is_store: false, is_atomic: true }])
            }
            _ => SiteReport::Call(site),
        }));
    }
    match (mode.is_chosen()).then(|| decide_hit(site, kind, thread))?? {
        SiteFault::Stall(time) => Some((site, time)),
        SiteFault::Kill => None,
    }
}

/// The mode of the kernel, if that applies to this site.
fn mode_of(site: u32) -> SiteMode {
    with(|process| {
        let node = &process.kernel.node;
        let applies =
            |sites: &Vec<u32>| node.site_mode == SiteMode::Survey || sites.binary_search(&site).is_ok();
        if node.delay_sites.as_ref().is_some_and(applies) { node.site_mode } else { SiteMode::Off }
    })
}

pub(super) fn site_of(kind: HitKind, thread: ThreadId) -> u32 {
    let point = match kind {
        HitKind::Access | HitKind::Split => unreachable!("the site of a breakpoint must follow its offset"),
        HitKind::Atomic(context) => return CodeSite::Atomic(context).encode(),
        HitKind::Start => ThreadPoint::Start,
        HitKind::BeforeCall(number) => ThreadPoint::BeforeCall(number),
        HitKind::AfterCall(number) => ThreadPoint::AfterCall(number),
        HitKind::Wake(_) => ThreadPoint::Wake,
        HitKind::Oversleep(_) => ThreadPoint::Oversleep,
        HitKind::Resume(..) => ThreadPoint::Resume,
        HitKind::ClockRead => ThreadPoint::ClockRead,
        HitKind::AfterStep(step) => ThreadPoint::AfterStep(step as u16),
    };
    CodeSite::Thread(point, thread.number()).encode()
}

const CALLS: u16 = 512;
const CLOCK_CALLS: [i64; 3] = [libc::SYS_clock_gettime, libc::SYS_gettimeofday, libc::SYS_time];
/// A timer can expire during these calls, so their end matters even to a single thread.
const TIMED_WAITS: [i64; 10] = [
    libc::SYS_nanosleep,
    libc::SYS_clock_nanosleep,
    libc::SYS_poll,
    libc::SYS_ppoll,
    libc::SYS_select,
    libc::SYS_pselect6,
    libc::SYS_epoll_wait,
    libc::SYS_epoll_pwait,
    libc::SYS_epoll_pwait2,
    libc::SYS_io_uring_enter,
];
/// No other thread sees the effect of these calls, so a delay at a neighbouring site does the same.
const LOCAL_CALLS: [i64; 24] = [
    libc::SYS_brk,
    libc::SYS_mmap,
    libc::SYS_munmap,
    libc::SYS_mremap,
    libc::SYS_mprotect,
    libc::SYS_madvise,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_sigaltstack,
    libc::SYS_arch_prctl,
    libc::SYS_prctl,
    libc::SYS_set_robust_list,
    libc::SYS_set_tid_address,
    libc::SYS_rseq,
    libc::SYS_clone3,
    libc::SYS_getpid,
    libc::SYS_gettid,
    libc::SYS_getuid,
    libc::SYS_geteuid,
    libc::SYS_getgid,
    libc::SYS_getegid,
    libc::SYS_getrandom,
    libc::SYS_sched_getaffinity,
    libc::SYS_prlimit64,
];
