/* Loaded before the C library. Calls fail with the error NO_SPACE_ERRNO until a file is removed. NO_SPACE lists them:
   "write", "create", "rename", "lock" (writes to lock.mdb), "short" (LMDB's writes are short, and the next one fails).
   The shell command MEANWHILE runs before the first removal, without this library. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

static int has_room = 0;

static int fails(const char *call) {
    if (has_room || !strstr(getenv("NO_SPACE"), call)) return 0;
    errno = atoi(getenv("NO_SPACE_ERRNO"));
    return 1;
}

int open64(const char *path, int flags, ...) {
    va_list list;
    va_start(list, flags);
    mode_t mode = va_arg(list, mode_t);
    va_end(list);
    if (flags & O_CREAT && access(path, F_OK) && fails("create")) return -1;
    return REAL(open64)(path, flags, mode);
}

ssize_t pwrite64(int fd, const void *bytes, size_t n, off64_t at) {
    return fails("write") ? -1 : REAL(pwrite64)(fd, bytes, n, at);
}

static int has_name(int fd, const char *name) {
    char link[64], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return readlink(link, path, sizeof path - 1) > 0 && strstr(path, name);
}

ssize_t write(int fd, const void *bytes, size_t n) {
    if (has_name(fd, "/lock.mdb") && fails("lock")) return -1;
    if (has_name(fd, "/data.mdb") && fails("short")) return -1;
    return REAL(write)(fd, bytes, n);
}

ssize_t writev(int fd, const struct iovec *parts, int n) {
    return REAL(writev)(fd, parts, has_name(fd, "/data.mdb") && fails("short") ? 1 : n);
}

int rename(const char *from, const char *to) {
    return fails("rename") ? -1 : REAL(rename)(from, to);
}

static void make_room(void) {
    if (!has_room && getenv("MEANWHILE")) {
        unsetenv("LD_PRELOAD");
        if (system(getenv("MEANWHILE"))) abort();
    }
    has_room = 1;
}

int unlinkat(int dir, const char *path, int flags) {
    make_room();
    return REAL(unlinkat)(dir, path, flags);
}

int unlink(const char *path) {
    /* The file that probes for space is empty when it is removed. */
    if (!strstr(path, ".mdb.tmp")) make_room();
    return REAL(unlink)(path);
}
