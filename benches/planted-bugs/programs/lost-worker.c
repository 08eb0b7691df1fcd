// A server does not replace a worker process that dies. The wrong fix replaces only the first of its workers.
#include "common.h"

enum { WORKERS = 2 };
static pid_t workers[WORKERS];

static pid_t start_worker(void) {
    pid_t worker = fork();
    while (worker == 0) pause();
    return worker;
}

static void handle(int link, struct request request) {
    int alive = 0;
    if (VERSION >= HARMLESS && request.verb == GET) log_line("counting");
    for (int index = 0; index < WORKERS; index++) {
        bool is_replaced = VERSION == FIX || (VERSION == WRONG_FIX && index == 0);
        if (workers[index] && waitpid(workers[index], NULL, WNOHANG)) workers[index] = is_replaced ? start_worker() : 0;
        alive += workers[index] != 0;
    }
    reply(link, alive);
}

int main(void) {
    if (getenv("IS_CLIENT")) {
        for (; is_working(); sleep_ms(500))
            if (ask(GET, 0) < WORKERS) fail("a worker is missing");
        return 0;
    }
    for (int index = 0; index < WORKERS; index++) workers[index] = start_worker();
    serve(handle);
}
