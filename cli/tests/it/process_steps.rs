//! The steps of an exit, an exec and a stop. Linux makes them visible one by one, so `samestep flaky` must too.

use samestep_test_support::require;

use crate::flaky::project_with;

/// The story of each window, the code that sees its beginning, and the condition that holds only after its end.
/// Each program also fails on Linux, in between one of 3 and one of some thousand runs.
const WINDOWS: [(&str, &str, &str); 8] = [
    ("which stops", "START(fork, pause()); NAP; kill(id, SIGSTOP);", "waitpid(id, 0, WNOHANG | WUNTRACED)"),
    ("which stops", "START(fork, pause()); setpgid(id, id); NAP; kill(id, SIGTSTP);", "is_stopped()"),
    (
        "can be joined but still exists",
        "pthread_t other; pthread_create(&other, 0, note_id, 0); pthread_join(other, 0);",
        "!exists()",
    ),
    (
        "before the descriptors are closed",
        "START(fork, _exit(0)); while (has_command_line()) NAP;",
        "has_ended(ends[0])",
    ),
    (
        "before the parent can get the exit status",
        "START(fork, _exit(0)); read(ends[0], text, 1);",
        "waitpid(id, 0, WNOHANG)",
    ),
    (
        "in the exit of its process",
        "START(fork, pause()); NAP; kill(id, SIGKILL); NAP;",
        "waitpid(id, 0, WNOHANG)",
    ),
    ("before the close-on-exec descriptors are closed", "START(vfork, EXEC);", "has_ended(ends[0])"),
    (
        "in execve, before the process has its new command line",
        "START(vfork, EXEC); read(ends[0], text, 1);",
        "has_command_line()",
    ),
];

const PROGRAM: &str = r#"
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#define START(how, child) syscall(SYS_pipe2, ends, O_CLOEXEC); if (!(id = how())) child; close(ends[1])
#define EXEC execl("./subject", "subject", "", "", NULL)
#define NAP usleep(100)
int id, ends[2];
char text[64];
void *note_id(void *unused) { id = syscall(SYS_gettid); }
int exists(void) { sprintf(text, "/proc/self/task/%d", id); return !access(text, F_OK); }
int has_ended(int end) { return poll(&(struct pollfd){end, POLLIN}, 1, 0); }
int has_command_line(void) {
    sprintf(text, "/proc/%d/cmdline", id);
    int file = open(text, O_RDONLY), count = read(file, text, 1);
    return close(file), count > 0;
}
int is_stopped(void) {
    sprintf(text, "/proc/%d/stat", id);
    int file = open(text, O_RDONLY), count = read(file, text, 63);
    return close(file), strstr(text, ") T") != 0;
}
int main(int count, char **arguments) {
    if (count == 3) return sleep(9);
    BEGINNING
    while (!(CONDITION)) if (count == 2) usleep(10000); else return 1;
    return 0;
}
"#;

#[test]
fn each_window_is_found_and_a_wait_for_its_end_passes() {
    for (story, beginning, condition) in WINDOWS {
        let source = PROGRAM.replace("BEGINNING", beginning).replace("CONDITION", condition);
        let project = require!(project_with(&source));
        project.expect("flaky -- ./subject fixed", 0, "PASSED");
        project.expect("flaky -- ./subject", 1, story);
    }
}

/// Prints a line for each call with a mask, each action of a pending signal that the mask admits, each timeout, and each
/// state of the file.
const MASKED_WAITS: &str = r#"
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <sys/epoll.h>
#include <sys/select.h>
#include <sys/syscall.h>
#include <sys/wait.h>
int handled;
void note(int signal) { handled++; }
int wait_with(int call, int end, long millis, sigset_t *mask) {
    struct timespec time = {0, millis * 1000000};
    struct epoll_event event = {EPOLLIN};
    fd_set set;
    int epoll = epoll_create1(0), result;
    epoll_ctl(epoll, EPOLL_CTL_ADD, end, &event);
    FD_ZERO(&set);
    FD_SET(end, &set);
    if (call == 0) return syscall(SYS_ppoll, &(struct pollfd){end, POLLIN}, 1, &time, mask, 8);
    if (call == 1) return result = pselect(end + 1, &set, 0, 0, &time, mask), printf("set %d ", FD_ISSET(end, &set)), result;
    return epoll_pwait(epoll, &event, 1, millis, mask);
}
int main(void) {
    void (*actions[])(int) = {note, SIG_IGN, SIG_DFL};
    for (int row = 0; row < 3 * 3 * 2 * 2 * 2; row++) {
        int call = row % 3, action = row / 3 % 3, millis = row / 9 % 2, is_ready = row / 18 % 2, ends[2], status;
        fflush(stdout);
        if (fork()) { wait(&status); printf("row %d status %d\n", row, status); continue; }
        sigset_t blocked, none, pending;
        sigemptyset(&none), sigemptyset(&blocked), sigaddset(&blocked, SIGUSR1), pipe(ends), write(ends[1], "x", is_ready);
        signal(SIGUSR1, actions[action]), sigprocmask(SIG_BLOCK, &blocked, 0);
        if (row / 36) kill(getpid(), SIGUSR1); else raise(SIGUSR1);
        int result = wait_with(call, ends[0], millis, &none), error = result < 0 ? errno : 0;
        sigpending(&pending);
        return printf("%d %d handled %d pending %d ", result, error, handled, sigismember(&pending, SIGUSR1)), 0;
    }
}
"#;

#[test]
fn a_wait_with_a_mask_takes_a_pending_signal_as_on_linux() {
    let project = require!(project_with(MASKED_WAITS));
    let native = std::process::Command::new(project.path("subject")).output().unwrap().stdout;
    project.write("expected", &String::from_utf8(native).unwrap());
    project.expect("flaky --runs 2 --delay 0 -- sh -c './subject | diff expected -'", 0, "PASSED");
}
