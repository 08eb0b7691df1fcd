// Programs for golden files, without a C library, so that their system calls are the same with every compiler and on every
// machine. The macro CASE names the function to run. Never change the system calls of an existing case.
#include <asm/unistd.h>
#include <linux/fcntl.h>
#include <linux/io_uring.h>

static long call(long number, long a, long b, long c, long d) {
    register long r10 __asm__("r10") = d;
    __asm__ volatile("syscall" : "+a"(number) : "D"(a), "S"(b), "d"(c), "r"(r10) : "rcx", "r11", "memory");
    return number;
}

#define CALL(name, a, b, c) call(__NR_##name, (long)(a), (long)(b), (long)(c), 0)
#define PRINT(file, text) CALL(write, file, text "\n", sizeof text)
#define EXIT(code) CALL(exit_group, code, 0, 0)
#define FAIL(text) (PRINT(2, text), EXIT(1))

enum { REALTIME, MONOTONIC };
enum { MILLISECOND = 1000000, SECOND = 1000000000 };

static char **environment;

// `prefix` ends with `=`.
static char *variable(const char *prefix) {
    for (char **entry = environment; *entry; entry++) {
        int length = 0;
        while (prefix[length] && prefix[length] == (*entry)[length]) length++;
        if (!prefix[length]) return *entry + length;
    }
    return "";
}

static void sleep_ms(long millis) { CALL(nanosleep, ((long[]){millis / 1000, millis % 1000 * MILLISECOND}), 0, 0); }

static long now(long clock) {
    long time[2];
    CALL(clock_gettime, clock, time, 0);
    return time[0] * SECOND + time[1];
}

// Returns the end of a pipe to which a new child writes one byte.
static int start_child(void) {
    int ends[2];
    CALL(pipe2, ends, O_NONBLOCK, 0);
    if (CALL(fork, 0, 0, 0) == 0) CALL(write, ends[1], "", 1), EXIT(0);
    return ends[0];
}

static int has_byte(int pipe) {
    char byte;
    return CALL(read, pipe, &byte, 1) == 1;
}

static void wait_by_sleeping(void) {
    int pipe = start_child();
    sleep_ms(2);
#ifdef WAITS
    while (!has_byte(pipe)) sleep_ms(1);
#else
    if (!has_byte(pipe)) FAIL("the child is late");
#endif
}

// Starts before the faults, as a client with `ready: setup_complete` does.
void early_client(void) {
    long directory = CALL(open, variable("ANTITHESIS_OUTPUT_DIR="), O_RDONLY, 0);
    long file = call(__NR_openat, directory, (long)"sdk.jsonl", O_WRONLY | O_CREAT | O_APPEND, 0600);
    PRINT(file, "{\"antithesis_setup\":{\"status\":\"complete\"}}");
    sleep_ms(1000);
    wait_by_sleeping();
}

// Opens a file of code, and prints the summary of pytest.
void interpreter(void) {
    CALL(close, CALL(open, "test_a.py", O_RDONLY, 0), 0, 0);
    wait_by_sleeping();
    PRINT(1, "2 passed, 1 skipped in 0.01s");
}

// Prints the output of `node --test` for one test, and for a file without a test.
void empty_file(void) { PRINT(1, "✔ adds an item (1ms)\n✔ empty.js (1ms)\nℹ tests 2\nℹ pass 2\nℹ fail 0"); }

// A test binary of Cargo. The macro FIXED removes its bug.
void libtest(void) {
#ifndef FIXED
    wait_by_sleeping();
#endif
    PRINT(1, "test result: ok. 2 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.00s");
}

void clock_read(void) {
    for (int read = 0; read < 40; read++) now(MONOTONIC);
    long start = now(MONOTONIC);
    if (now(MONOTONIC) - start > 20 * MILLISECOND) FAIL("the clock has advanced");
}

void fraction(void) {
    if (now(REALTIME) % SECOND / (100 * MILLISECOND) == 7) FAIL("the second is in its eighth tenth");
}

void order(void) {
    int pipe = start_child();
    if (has_byte(pipe)) FAIL("the child is early");
}

void speed(void) {
    long start = now(MONOTONIC);
    for (int round = 0; round < 1000; round++) CALL(getppid, 0, 0, 0);
    if (now(MONOTONIC) - start > MILLISECOND / 100) FAIL("the machine is slow");
}

void random_byte(void) {
    unsigned char byte;
    CALL(getrandom, &byte, 1, 0);
    if (byte % 4 == 0) FAIL("the byte is a multiple of 4");
}

void exact_timers(void) {
    long start = now(MONOTONIC);
    sleep_ms(10);
    if (now(MONOTONIC) - start < 10 * MILLISECOND + MILLISECOND / 2) FAIL("the timer is exact");
}

// Each child locks a file, registers it with a ring, and exits.
void ring_end(void) {
    for (int start = 0; start < 4; start++) {
        int status;
        if (CALL(fork, 0, 0, 0) == 0) {
            static struct io_uring_params parameters;
            int file = CALL(open, "/data/table", O_CREAT | O_RDWR, 0644);
            if (CALL(flock, file, LOCK_EX | LOCK_NB, 0) != 0) FAIL("the file is locked");
            long ring = CALL(io_uring_setup, 4, &parameters, 0);
            EXIT(call(__NR_io_uring_register, ring, IORING_REGISTER_FILES, (long)&file, 1) != 0);
        }
        if (CALL(wait4, -1, &status, 0) < 0 || status != 0) EXIT(1);
    }
}

// A server or a client. The client has two bugs, and the macro FIXED removes the first.
void service(void) {
    char mode = *variable("MODE=");
    while (mode == 's') sleep_ms(1000);
    sleep_ms(3000);
#ifndef FIXED
    if (mode == 'a') FAIL("the order is lost");
#endif
    if (mode == 'b') FAIL("the invoice is wrong");
}

// Takes the initial stack: the number of arguments, the arguments, a null pointer, and the variables.
void run(long *stack) {
    environment = (char **)stack + stack[0] + 2;
    CASE();
    EXIT(0);
}

__asm__(".pushsection .text\n.globl _start\n_start: mov %rsp, %rdi\ncall run\n.popsection");
