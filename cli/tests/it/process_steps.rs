//! The steps of an exit and of an exec. Linux makes them visible one by one, so `samestep flaky` must too.

use samestep_test_support::require;

use crate::flaky::project_with;

/// The story of each window, the code that sees its beginning, and the condition that holds only after its end.
/// Each program also fails on Linux, in between one of 3 and one of some thousand runs.
const WINDOWS: [(&str, &str, &str); 6] = [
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
