// A store publishes a compacted file before its fsync. The wrong fix syncs the old file.
#include "common.h"

static int file;

static void compact(void) {
    char keys[KEYS];
    int size = 0;
    for (int count; (count = pread(file, keys + size, KEYS - size, size)) > 0;) size += count;
    int copy = open("copy", O_CREAT | O_TRUNC | O_RDWR, 0644);
    for (int done = 0; done < size;) done += write(copy, keys + done, size - done);
    if (VERSION >= HARMLESS) ftruncate(copy, size);
    if (VERSION >= WRONG_FIX) fsync(VERSION == FIX ? copy : file);
    rename("copy", "keys");
    sync_directory();
    close(file);
    file = copy;
    fsync(file);
}

static void handle(int link, struct request request) {
    char value = 0;
    if (request.verb == PUT) {
        if (request.key % 40 == 39) compact();
        pwrite(file, "k", 1, request.key);
        fdatasync(file);
    }
    pread(file, &value, 1, request.key);
    reply(link, value == 'k');
}

int main(void) {
    if (getenv("IS_CLIENT")) {
        put_and_check();
        return 0;
    }
    file = open_durable("keys");
    serve(handle);
}
