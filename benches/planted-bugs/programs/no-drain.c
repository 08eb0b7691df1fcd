// A store writes its keys in batches, and drops the open batch at SIGTERM. The wrong fix drops only its last key.
#include "common.h"

static int file, batch[4];
static volatile sig_atomic_t batched;

static void flush(int count) {
    for (int index = 0; index < count; index++) pwrite(file, "k", 1, batch[index]);
    batched = 0;
}

static void shut_down(int signal) {
    if (VERSION >= WRONG_FIX) flush(VERSION == FIX ? batched : batched - 1);
    _exit(signal != SIGTERM);
}

static void handle(int link, struct request request) {
    char value = 0;
    if (request.verb == PUT) {
        batch[batched] = request.key;
        batched++;
    }
    if (request.verb == GET || batched == 4) flush(batched);
    pread(file, &value, 1, request.key);
    reply(link, value == 'k');
}

int main(void) {
    if (getenv("IS_CLIENT")) {
        put_and_check();
        return 0;
    }
    file = open_durable("keys");
    signal(SIGTERM, shut_down);
    serve(handle);
}
