//! Programs that need unsafe code.

#![expect(clippy::disallowed_methods, reason = "the programs are ordinary ones")]
#![expect(clippy::multiple_unsafe_ops_per_block, reason = "some programs have bugs on purpose")]

use std::arch::asm;
use std::arch::x86_64::{__rdtscp, _rdtsc};
use std::cell::RefCell;
use std::hint::black_box;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::{Duration, SystemTime};

use samestep_memory_providers::MemoryWorld;
use samestep_test_support::{Capability, Missing, require};

use super::dispatch;
use crate::{Program, RunError, check_support};

pub(super) fn support() -> Result<(), Missing> {
    check_support().map_err(|error| Capability::Guest.missing(error))
}

/// The output of a program.
pub(super) fn run(seed: u64, main: fn()) -> Result<String, RunError> {
    let output = Rc::new(RefCell::new(String::new()));
    let shared = Rc::clone(&output);
    let program = Program::new(main).on_line(move |line| shared.borrow_mut().push_str(line));
    MemoryWorld::new(seed).block_on(|providers| program.run(providers)).map(|()| output.take())
}

fn assert_follows_the_seed(main: fn()) {
    let [first, again, other] = [1, 1, 2].map(|seed| run(seed, main).unwrap());
    assert_eq!(first, again);
    assert_ne!(first, other);
}

#[test]
fn the_time_stamp_counter_follows_the_clock_with_jitter() {
    require!(support());
    assert_follows_the_seed(|| {
        let mut cpu = 7;
        // SAFETY: the instructions have no conditions.
        let (before, (), after) =
            unsafe { (_rdtsc(), thread::sleep(Duration::from_secs(2)), __rdtscp(&raw mut cpu)) };
        assert!((after - before).abs_diff(6_000_000_000) < 100 && cpu == 0, "{before} {after} {cpu}");
        // SAFETY: as above.
        let reads = [(); 8].map(|()| unsafe { _rdtsc() });
        assert!(reads.is_sorted_by(|earlier, later| earlier < later));
        println!("{reads:?}");
    });
}

#[test]
fn the_random_instructions_follow_the_seed() {
    require!(support());
    assert_follows_the_seed(|| {
        let (mut long, mut short, mut has_value) = (0_u64, u64::MAX, 0_u8);
        // SAFETY: the kernel emulates them, also on a CPU without them.
        unsafe {
            asm!("rdrand {}", "clc", "rdseed r9w", "setc {}", inout(reg) long, inout(reg_byte) has_value, inout("r9") short);
        }
        assert_eq!((short >> 16, has_value), (u64::MAX >> 16, 1));
        println!("{long} {short}");
    });
}

#[test]
fn the_random_bytes_of_the_auxiliary_vector_follow_the_seed() {
    require!(support());
    assert_follows_the_seed(|| {
        // SAFETY: the entry is the address of 16 bytes.
        let bytes = unsafe { *(libc::getauxval(libc::AT_RANDOM) as *const [u8; 16]) };
        println!("{bytes:?}");
    });
}

#[test]
fn the_c_library_reads_no_clock_from_the_vdso() {
    unsafe extern "C" {
        fn timespec_get(time: *mut libc::timespec, base: i32) -> i32;
    }
    require!(support());
    let main = || {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the structure is writable.
        assert_eq!(unsafe { timespec_get(&raw mut time, 1) }, 1);
        assert_eq!(time.tv_sec.cast_unsigned(), SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs());
    };
    run(1, main).unwrap();
}

static STOP: AtomicBool = AtomicBool::new(false);
static COUNT: AtomicU64 = AtomicU64::new(0);

/// Runs `spin` until another thread has slept.
fn stop_later(spin: fn()) {
    let spinner = thread::spawn(spin);
    thread::sleep(Duration::from_millis(100));
    STOP.store(true, Relaxed);
    spinner.join().unwrap();
    println!("{}", COUNT.load(Relaxed));
}

/// The loops are those that an optimizing compiler emits.
#[test]
fn optimized_loops_on_an_atomic_stop_no_timer() {
    fn poll() {
        // SAFETY: the loop reads a static.
        unsafe { asm!("2: movzx eax, byte ptr [rip + {}]", "test al, al", "je 2b", sym STOP, out("eax") _) };
    }
    fn count_in_a_register() {
        let mut count = 0_u64;
        // SAFETY: as above.
        unsafe {
            asm!("2: movzx eax, byte ptr [rdi]", "inc rsi", "test al, al", "je 2b", in("rdi") STOP.as_ptr(), inout("rsi") count, out("eax") _);
        }
        COUNT.store(count, Relaxed);
    }
    fn count_in_memory() {
        // SAFETY: the loop uses two statics, as atomics.
        unsafe {
            asm!("2: lock inc qword ptr [rsi]", "cmp byte ptr [rdi], 0", "je 2b", in("rdi") STOP.as_ptr(), in("rsi") COUNT.as_ptr());
        }
    }
    fn test_then_call() {
        // SAFETY: the loop reads a static, and calls code of its own.
        unsafe {
            asm!(
                "jmp 3f", "2: ret", "3: movzx eax, byte ptr [rip + {}]", "test al, al", "jne 4f", "call 2b", "jmp 3b", "4:",
                sym STOP, out("eax") _,
            );
        }
    }
    fn poll_through_call() {
        // SAFETY: the loop calls code of its own, which reads a static.
        unsafe {
            asm!("jmp 3f", "2: movzx eax, byte ptr [rip + {}]", "ret", "3: call 2b", "test al, al", "je 3b", sym STOP, out("eax") _);
        }
    }
    require!(support());
    let programs: [fn(); 5] = [
        || stop_later(poll_through_call),
        || stop_later(poll),
        || stop_later(test_then_call),
        || stop_later(count_in_a_register),
        || stop_later(count_in_memory),
    ];
    for (seed, program) in (0..).zip(programs) {
        assert_eq!(run(seed, program).unwrap(), run(seed, program).unwrap());
    }
}

/// The loops are those of an optimizing compiler, and begin without space for a jump.
#[test]
fn the_traps_of_a_loop_do_not_grow_with_its_iterations() {
    /// A filter over a map, whose iterator returns the value's address in RDX.
    fn filter(iterations: u64) {
        // SAFETY: the loop reads a static, and calls code of its own.
        unsafe {
            asm!(
                "jmp 3f", "2: mov rdx, rdi", "dec rsi", "setz byte ptr [rdx]", "ret",
                "3: mov rdi, rcx", "call 2b", "cmp byte ptr [rdx], 0", "je 3b",
                in("rcx") STOP.as_ptr(), inout("rsi") iterations => _, out("rdi") _, out("rdx") _,
            );
        }
    }
    fn work_until_stopped(iterations: u64) {
        // SAFETY: as above.
        unsafe {
            asm!(
                "jmp 3f", "2: dec rsi", "setz byte ptr [rdi]", "ret",
                "3: mov rdi, rcx", "call 2b", "cmp byte ptr [rcx], 0", "je 3b",
                in("rcx") STOP.as_ptr(), inout("rsi") iterations => _, out("rdi") _,
            );
        }
    }
    fn count_calls(iterations: u64) {
        // SAFETY: as above, as an atomic.
        unsafe {
            asm!(
                "jmp 3f", "2: ret", "3: lock inc qword ptr [rdi]", "call 2b", "dec rsi", "jne 3b",
                in("rdi") COUNT.as_ptr(), inout("rsi") iterations => _,
            );
        }
    }
    require!(support());
    let main = || {
        thread::spawn(|| ()).join().unwrap();
        for work in [filter, work_until_stopped, count_calls] {
            work(1000);
            let before = dispatch::TRAPS.get();
            work(20_000);
            // Without the hook, the few visits that the kernel sees are traps.
            assert!(dispatch::TRAPS.get() - before < 100, "{} traps", dispatch::TRAPS.get() - before);
        }
    };
    run(1, main).unwrap();
}

#[test]
fn a_site_keeps_the_vector_registers_and_the_rounding_mode() {
    fn count() {
        const ROUND_DOWN: u32 = 0x3F80;
        for value in 0..2000_u64 {
            let (mut kept, mut modes) = (value, [ROUND_DOWN, 0, 0]);
            // SAFETY: the code uses a static as an atomic, and restores the rounding mode.
            unsafe {
                asm!(
                    "stmxcsr [{modes} + 4]", "ldmxcsr [{modes}]", "movq xmm0, {kept}",
                    "lock inc qword ptr [rip + {count}]",
                    "movq {kept}, xmm0", "stmxcsr [{modes} + 8]", "ldmxcsr [{modes} + 4]",
                    count = sym COUNT, modes = in(reg) &raw mut modes, kept = inout(reg) kept, out("xmm0") _,
                );
            }
            assert_eq!((kept, modes[2]), (value, ROUND_DOWN));
        }
    }
    require!(support());
    for seed in 0..8 {
        run(seed, || thread::scope(|scope| _ = [scope.spawn(count), scope.spawn(count)])).unwrap();
    }
}

#[test]
fn a_site_keeps_the_flags_and_the_red_zone() {
    fn count() {
        for value in 0..2000_u64 {
            let (kept, carry): (u64, u8);
            // SAFETY: the code uses a static as an atomic. It may use the stack below the pointer.
            unsafe {
                asm!(
                    "mov [rsp - 128], rax", "stc", "lock inc qword ptr [rip + {count}]", "setc cl", "mov rax, [rsp - 128]",
                    count = sym COUNT, inout("rax") value => kept, out("cl") carry,
                );
            }
            assert_eq!((kept, carry), (value, 1));
        }
    }
    require!(support());
    for seed in 0..8 {
        let main = || {
            thread::scope(|scope| _ = [scope.spawn(count), scope.spawn(count)]);
            assert_eq!(COUNT.load(Relaxed), 4000);
        };
        run(seed, main).unwrap();
    }
}

#[test]
fn a_handler_of_sigill_sees_illegal_instructions_but_no_sites() {
    extern "C" fn exit(_: i32) {
        // SAFETY: _exit(2) has no conditions.
        unsafe { libc::_exit(if STOP.load(Relaxed) { 7 } else { 8 }) };
    }
    require!(support());
    let main = || {
        // SAFETY: the handler fits, and ends the program at the last instruction.
        unsafe {
            libc::signal(libc::SIGILL, exit as *const () as usize);
            stop_later(|| _ = black_box(_rdtsc()));
            asm!("ud2");
        }
    };
    let ended = run(1, main);
    assert!(matches!(ended, Err(RunError::Exited { code: 7, .. })), "{ended:?}");
}

#[test]
fn a_use_after_free_ends_the_program() {
    /// A block that held a pointer.
    fn freed() -> *mut [&'static u8; 8] {
        let block = Box::into_raw(Box::new([&7; 8]));
        // SAFETY: the box has no other owner.
        drop(unsafe { Box::from_raw(block) });
        black_box(block)
    }
    // SAFETY: none. This is the bug.
    let read: fn() = || println!("{}", unsafe { (*freed())[5] });
    // SAFETY: as above.
    let free_again: fn() = || drop(unsafe { Box::from_raw(freed()) });
    let write: fn() = || {
        // SAFETY: as above.
        unsafe { (*freed())[5] = &8 };
        freed();
    };
    require!(support());
    for (main, expected, text) in
        [(read, 11, ""), (free_again, 6, "freed twice"), (write, 6, "written after it was freed")]
    {
        let ended = run(1, main);
        assert!(
            matches!(&ended, Err(RunError::Signal { signal, errors }) if *signal == expected && errors.contains(text)),
            "{ended:?}"
        );
    }
}
