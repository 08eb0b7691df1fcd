//! Habits of installed programs, whose users cannot change them.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use samestep_guest::{Program, RunError};
use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{Providers, TimeProvider};
use samestep_test_support::{child, require};

use crate::executables::{failure, output, shell};
use crate::node::{itself, run, support};
use crate::raw::{call, fd};

/// The warnings of the function that the calling test has passed to [`child::enter`].
pub(crate) fn warnings() -> Vec<String> {
    let output = child::command().output().unwrap();
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{errors}");
    errors.lines().filter_map(|line| Some(line.strip_prefix("warning: ")?.to_owned())).collect()
}

/// Builds a C file, and returns the path of the result.
fn compile(directory: &Path, name: &str, source: &str, options: &[&str]) -> PathBuf {
    fs::write(directory.join("source.c"), source).unwrap();
    let mut cc = Command::new("cc");
    cc.args(["-O1", "source.c", "-o", name]).args(options).current_dir(directory);
    assert!(cc.status().unwrap().success());
    directory.join(name)
}

#[test]
fn an_unsupported_call_gets_an_error_and_one_warning() {
    child::enter(|| {
        let directory = tempfile::tempdir().unwrap();
        let source = r"
            #include <errno.h>
            #include <fcntl.h>
            #include <sys/ioctl.h>
            #include <sys/socket.h>
            #include <unistd.h>
            #define FAILS(call, error) if ((call) != -1 || errno != (error)) return __LINE__
            int main(void) {
                int stream = socket(AF_INET, SOCK_STREAM, 0), nine = 9;
                for (int round = 0; round < 3; round++) {
                    FAILS(syscall(999), ENOSYS);
                    FAILS(setsockopt(stream, SOL_SOCKET, 999, &nine, 4), ENOPROTOOPT);
                    FAILS(setsockopt(stream, SOL_SOCKET, SO_RCVLOWAT, &nine, 4), ENOPROTOOPT);
                    FAILS(ioctl(stream, 0x7777, 0), ENOTTY);
                    FAILS(fcntl(stream, 999), EINVAL);
                    FAILS(send(stream, &nine, 1, MSG_OOB), EOPNOTSUPP);
                }
                return isatty(stream);
            }";
        output(1, Program::executable(compile(directory.path(), "probe", source, &[])));
    });
    require!(support());
    let warnings = warnings();
    let expected = ["call 999", "option 999", "option 18", "request 0x7777", "command 999", "flags 0x1"];
    let is_expected = warnings.iter().zip(expected).all(|(warning, call)| warning.contains(call));
    assert!(is_expected && warnings.len() == expected.len(), "{warnings:#?}");
}

#[test]
fn each_missing_feature_names_itself_once() {
    /// A call that fails on a node, and a part of its warning.
    const FEATURES: [(&str, &str); 16] = [
        ("posix_openpt(O_RDWR)", "a pseudo-terminal"),
        ("open(\"/dev/fuse\", O_RDWR)", "FUSE"),
        ("open(\"/dev/kvm\", O_RDWR)", "KVM"),
        ("open(\"/dev/net/tun\", O_RDWR)", "a TUN device"),
        ("setrlimit(RLIMIT_CPU, &limit)", "RLIMIT_CPU"),
        ("setrlimit(RLIMIT_FSIZE, &limit)", "RLIMIT_FSIZE"),
        ("setrlimit(RLIMIT_DATA, &limit)", "RLIMIT_DATA"),
        ("setrlimit(RLIMIT_AS, &limit)", "RLIMIT_AS"),
        ("socket(AF_VSOCK, SOCK_STREAM, 0)", "the address family 40"),
        ("socket(AF_INET, SOCK_STREAM, 132)", "the protocol 132"),
        ("socket(AF_INET, SOCK_RAW, 1)", "a raw socket"),
        ("sched_setscheduler(0, SCHED_BATCH, &priority)", "the policy 3"),
        ("mknod(\"null\", S_IFCHR, 259)", "mknod of a device"),
        ("unshare(CLONE_NEWUSER)", "unshare"),
        ("mlockall(MCL_CURRENT)", "mlockall"),
        ("ptrace(PTRACE_TRACEME, 0, 0, 0)", "ptrace"),
    ];
    child::enter(|| {
        let directory = tempfile::tempdir().unwrap();
        let headers = "fcntl sched stdlib sys/mman sys/ptrace sys/resource sys/socket sys/stat".split(' ');
        let headers: Vec<_> = headers.map(|name| format!("#include <{name}.h>\n")).collect();
        let calls = FEATURES.map(|(call, _)| format!("if ({call} != -1) return __LINE__;\n")).concat();
        let source = format!(
            "{}struct rlimit limit = {{9, 9}}; struct sched_param priority; int main(void) {{ {calls}{calls} }}",
            headers.concat()
        );
        output(1, Program::executable(compile(directory.path(), "probe", &source, &["-D_GNU_SOURCE"])));
    });
    require!(support());
    let warnings = warnings();
    let is_expected = warnings.iter().zip(FEATURES).all(|(warning, (_, name))| warning.contains(name));
    assert!(is_expected && warnings.len() == FEATURES.len(), "{warnings:#?}");
}

#[test]
fn an_option_makes_an_unsupported_call_a_failure() {
    child::enter(|| _ = call!(SYS_fcntl, fd(&std::io::stdin()), 999));
    require!(support());
    let ended = run(1, itself().fail_on_unsupported()).0;
    let is_it = |call: &str, caller: &str| call == "fcntl with command 999" && caller.contains("tests/it/");
    assert!(
        matches!(&ended, Err(RunError::NotImplemented { call, caller }) if is_it(call, caller)),
        "{ended:?}"
    );
}

#[test]
fn a_link_out_of_the_shares_is_named() {
    child::enter(|| {
        let directory = tempfile::tempdir().unwrap();
        let [shared, hidden] = ["shared", "hidden"].map(|name| directory.path().join(name));
        fs::create_dir(&shared).and_then(|()| fs::write(&hidden, "")).unwrap();
        symlink(&hidden, shared.join("link"))
            .and_then(|()| symlink("/nowhere", shared.join("dangling")))
            .unwrap();
        output(1, shell("cat $0/link $0/dangling /bin/../nothing; true").arg(&shared).share(&shared));
    });
    require!(support());
    let warnings = warnings();
    assert!(
        matches!(&warnings[..], [only] if only.contains("/link leads to") && only.contains("/hidden,")),
        "{warnings:#?}"
    );
}

#[test]
fn a_calibration_loop_ends() {
    child::enter(|| {
        let is_measurable = |_: &u32| Instant::now().elapsed() > Duration::from_micros(1);
        println!("{:?}", (0..100).find(is_measurable).is_some());
        let start = Instant::now();
        std::thread::sleep(Duration::from_secs(1));
        println!("{}", start.elapsed().as_millis());
    });
    require!(support());
    assert_eq!(output(1, itself()), ["true", "1000"]);
}

#[test]
fn exit_code_143_is_a_success_only_after_a_request_to_stop() {
    require!(support());
    let ended = MemoryWorld::new(1).block_on(|providers| {
        let stop = providers.time().sleep(Duration::from_secs(1));
        shell("trap 'exit 143' TERM; sleep 9 & wait").stop_when(stop).run(providers)
    });
    assert!(ended.is_ok(), "{ended:?}");
    assert!(failure(shell("exit 143")).contains("code 143"));
}

#[test]
fn sleep_infinity_is_no_deadlock() {
    require!(support());
    for script in ["exec sleep infinity", "sleep infinity & wait"] {
        let ended = MemoryWorld::new(1).block_on(|providers| {
            shell(script).stop_when(providers.time().sleep(Duration::from_secs(3600))).run(providers)
        });
        assert!(ended.is_ok(), "{script}: {ended:?}");
    }
    for script in ["mkfifo pipe; cat pipe & wait", "kill -STOP $$"] {
        assert!(failure(shell(script)).contains("deadlock"), "{script}");
    }
}

#[test]
fn cpuid_describes_the_node_and_a_signal_frame_has_one_size() {
    const SOURCE: &str = r#"
        #include <cpuid.h>
        #include <signal.h>
        #include <stdio.h>
        static _Alignas(64) char stack[65536];
        static void handle(int signal, siginfo_t *info, void *context) { printf("%ld\n", stack + sizeof stack - (char *)context); }
        int main(void) {
            unsigned a, b, c, d;
            __cpuid(1, a, b, c, d);
            printf("%x %x %d\n", a, b, __builtin_cpu_supports("avx512f"));
            sigaltstack(&(stack_t){.ss_sp = stack, .ss_size = sizeof stack}, 0);
            sigaction(SIGUSR1, &(struct sigaction){.sa_sigaction = handle, .sa_flags = SA_SIGINFO | SA_ONSTACK}, 0);
            return raise(SIGUSR1);
        }"#;
    require!(support());
    let directory = tempfile::tempdir().unwrap();
    for (name, flag) in [("usual", "-O2"), ("bare", "-fno-asynchronous-unwind-tables")] {
        let program = compile(directory.path(), name, SOURCE, &[flag, "-w"]);
        assert_eq!(output(1, Program::executable(program)), ["306c3 10800 0", "3328"], "{name}");
    }
}

/// The instructions are emulated, so the machine need not have them.
#[test]
fn rdrand_and_rdseed_follow_the_seed_in_any_file() {
    const DRAW: &str = r#"
        unsigned long draw(void) {
            register unsigned long wide asm("r9");
            unsigned short narrow;
            asm volatile("1: rdrand %0; jnc 1b; 2: rdseed %1; jnc 2b" : "=r"(wide), "=r"(narrow));
            return wide ^ narrow;
        }"#;
    const MAIN: &str = r#"
        #include <stdio.h>
        unsigned long draw(void);
        int main(void) { return printf("%lx\n", draw()) < 0; }"#;
    require!(support());
    let directory = tempfile::tempdir().unwrap();
    let library = compile(directory.path(), "libdraw.so", DRAW, &["-shared", "-fPIC"]);
    let dynamic = compile(directory.path(), "dynamic", MAIN, &[library.to_str().unwrap()]);
    let bare =
        compile(directory.path(), "bare", &format!("{DRAW}{MAIN}"), &["-fno-asynchronous-unwind-tables"]);
    let programs: [&dyn Fn() -> Program; 3] =
        [&|| Program::executable(&dynamic).share(&library), &|| Program::executable(&bare), &|| {
            shell("./copy").copy(&bare, "copy")
        }];
    for program in programs {
        let [first, again, other] = [1, 1, 2].map(|seed| output(seed, program()));
        assert!(first == again && first != other, "{:?}: {first:?} {again:?} {other:?}", program());
    }
}

#[test]
fn data_that_looks_like_rdrand_is_not_patched() {
    const SOURCE: &str = r#"
        asm(".text; .fill 80, 1, 0x90; table: .byte 0x0F, 0xC7, 0xF0; .fill 8, 1, 0x90");
        extern const unsigned char table[];
        int main(void) { return table[1] != 0xC7; }"#;
    require!(support());
    let directory = tempfile::tempdir().unwrap();
    output(1, Program::executable(compile(directory.path(), "table", SOURCE, &[])));
}

#[test]
fn a_process_has_the_name_by_which_it_was_started() {
    require!(support());
    let script = "ln -s /bin/sleep a-daemon-with-a-long-name; ./a-daemon-with-a-long-name 9 & sleep 1; cat /proc/$!/comm";
    assert_eq!(output(1, shell(script)), ["a-daemon-with-a"]);
}

#[test]
fn files_in_memory_can_be_touched_and_moved() {
    require!(support());
    let script = "set -e; cd /dev/shm; touch -d @7 a; chmod 640 a; chown 70 a; mv a b; stat -c '%n %Y %a %u' *; mv b /tmp";
    assert_eq!(output(1, shell(script).user("root", 0)), ["b 7 640 70"]);
}

#[test]
fn a_loop_of_calls_that_never_wait_lets_other_threads_run() {
    const SOURCE: &str = r"
        #include <pthread.h>
        #include <unistd.h>
        static volatile int is_set;
        static void *set(void *unused) { is_set = 1; return unused; }
        int main(void) {
            pthread_t thread;
            pthread_create(&thread, 0, set, 0);
            for (int count = 0; count < 110000 && !is_set; count++) getppid();
            return !is_set;
        }";
    require!(support());
    let directory = tempfile::tempdir().unwrap();
    let program = compile(directory.path(), "busy", SOURCE, &["-pthread"]);
    for seed in 0..2 {
        output(seed, Program::executable(&program));
    }
}

/// No CPU reaches this count, so the limit ends the run.
#[test]
fn a_loop_that_counts_while_another_thread_is_due_gets_a_warning() {
    const SOURCE: &str = r"
        #include <pthread.h>
        #include <unistd.h>
        static volatile int is_set;
        static void *set(void *unused) { usleep(5000); is_set = 1; return unused; }
        __attribute__((noinline)) void await_flag(void) { for (long left = 1L << 60; left && !is_set; left--); }
        int main(void) {
            pthread_t thread;
            pthread_create(&thread, 0, set, 0);
            usleep(1000);
            await_flag();
            return !is_set;
        }";
    require!(support());
    child::enter(|| {
        let directory = tempfile::tempdir().unwrap();
        let program = Program::executable(compile(directory.path(), "count", SOURCE, &["-pthread"]));
        let ended = run(1, program.compute_limit(Duration::from_secs(2))).0;
        assert!(
            matches!(&ended, Err(RunError::Stuck { caller, .. }) if caller.contains("await_flag")),
            "{ended:?}"
        );
    });
    let warnings = warnings();
    assert!(warnings.iter().any(|it| it.contains("counts in a loop")), "{warnings:?}");
}

/// This is no conformance test, because Linux 6.11 lacks the rule.
#[test]
fn no_file_is_run_and_written_at_once() {
    const SCRIPT: &str = r#"
        try() { sh -c "$1" 2>&1 | grep -q 'Text file busy' && echo busy || echo free; }
        cp /bin/sleep sleep; try 'exec 3>>sleep; ./sleep 0'
        ./sleep 9 & sleep 1
        try ': >sleep'; mv sleep moved; try ': >>moved'; try ': >sleep'
        ln moved link; rm moved; try 'truncate -s 0 link'; try ": >/proc/$!/exe"; try ': >moved'
        cmp link /bin/sleep; kill $!; wait; try ': >link'"#;
    require!(support());
    for directory in ["/tmp", "/dev/shm"] {
        let lines = output(1, shell(&format!("cd {directory}; {SCRIPT}")));
        assert_eq!(lines.join(" "), "busy busy busy free busy busy free free", "{directory}");
    }
}

/// This is no conformance test, because a machine can turn `fs.protected_hardlinks` off.
#[test]
fn a_hard_link_to_the_file_of_another_user_needs_access_to_it() {
    const SCRIPT: &str = "
        mkdir -m 777 from to; cd from; mkfifo -m 666 fifo; touch own; chown 70 own; chmod 0 own
        for mode in 644 622 666 4666 2666 2676; do touch $mode; chmod $mode $mode; done
        setpriv --reuid 70 --regid 70 --clear-groups ln * ../to 2>&1 | grep -c 'not permitted'; ls ../to";
    require!(support());
    for directory in ["/tmp", "/dev/shm"] {
        let lines = output(1, shell(&format!("cd {directory}; {SCRIPT}")).user("root", 0));
        assert_eq!(lines, ["5", "2666", "666", "own"], "{directory}");
    }
}
