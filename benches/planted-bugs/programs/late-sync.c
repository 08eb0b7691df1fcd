// A store confirms a key before its fsync. The wrong fix syncs after each reply instead of each fourth.
#include "common.h"

static int file;

static void handle(int link, struct request request) {
    char value = 0;
    if (request.verb == PUT) pwrite(file, "k", 1, request.key);
    if (request.verb == PUT && VERSION == FIX) fdatasync(file);
    pread(file, &value, 1, request.key);
    reply(link, value == 'k');
    if (request.verb == PUT && (VERSION == WRONG_FIX || request.key % 4 == 3)) fdatasync(file);
}

int main(void) {
    if (getenv("IS_CLIENT")) {
        put_and_check();
        return 0;
    }
    file = open_durable("keys");
    serve(handle);
}
