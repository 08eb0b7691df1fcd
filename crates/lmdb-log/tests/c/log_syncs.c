/* Loaded before the C library. Appends a line `BYTES PATH` to the file SYNC_LOG after each sync of a file or directory. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

static int logged(int fd, int result) {
    char link[64], path[4096];
    struct stat stat;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path);
    FILE *log = result == 0 && getenv("SYNC_LOG") ? fopen(getenv("SYNC_LOG"), "a") : NULL;
    if (log && length > 0 && fstat(fd, &stat) == 0) {
        fprintf(log, "%lld %.*s\n", (long long)stat.st_size, (int)length, path);
    }
    if (log) fclose(log);
    return result;
}

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))
int fsync(int fd) { return logged(fd, REAL(fsync)(fd)); }
int fdatasync(int fd) { return logged(fd, REAL(fdatasync)(fd)); }
