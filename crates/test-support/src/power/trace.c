/* Loaded before the C library. Before each call on a file, writes a line to the socket on standard input: the kind of
   the call, an inode, its name and its path. The reply is one byte: 0, or the error with which the call fails. */
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

/* The children of the process have another standard input. */
__attribute__((constructor)) static void spare_children(void) { unsetenv("LD_PRELOAD"); }

static int fails(const char *kind, unsigned long inode, const char *name, const char *path) {
    static pthread_mutex_t turn = PTHREAD_MUTEX_INITIALIZER;
    char line[4200];
    unsigned char error;
    int length = snprintf(line, sizeof line, "%s %lu %s %.4096s\n", kind, inode, name, path);
    pthread_mutex_lock(&turn);
    if (send(0, line, length, 0) != length || recv(0, &error, 1, 0) != 1) abort();
    pthread_mutex_unlock(&turn);
    if (error) errno = error;
    return error;
}

static int fails_on(const char *kind, const char *name, int fd) {
    char link[32], path[4096] = {0};
    struct stat status;
    if (fd <= 2 || fstat(fd, &status) || !(S_ISREG(status.st_mode) || S_ISDIR(status.st_mode))) return 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) < 0) abort();
    return fails(kind, status.st_ino, name, path);
}

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

#define OPEN(name, arguments, ...)                                                         \
    int name(__VA_ARGS__, int flags, ...) {                                                \
        va_list list;                                                                      \
        va_start(list, flags);                                                             \
        mode_t mode = va_arg(list, mode_t);                                                \
        va_end(list);                                                                      \
        if (fails(flags & (O_CREAT | O_TRUNC) ? "change" : "read", 0, "open", path)) return -1; \
        return REAL(name) arguments;                                                       \
    }
OPEN(open, (path, flags, mode), const char *path)
OPEN(open64, (path, flags, mode), const char *path)
OPEN(openat, (dir, path, flags, mode), int dir, const char *path)
OPEN(openat64, (dir, path, flags, mode), int dir, const char *path)

#define ON_PATH(kind, name, parameters, arguments) \
    int name parameters { return fails(kind, 0, #name, path) ? -1 : REAL(name) arguments; }
ON_PATH("change", rename, (const char *from, const char *path), (from, path))
ON_PATH("change", linkat, (int d, const char *from, int e, const char *path, int f), (d, from, e, path, f))
ON_PATH("change", unlink, (const char *path), (path))
ON_PATH("change", unlinkat, (int d, const char *path, int f), (d, path, f))
ON_PATH("change", rmdir, (const char *path), (path))
ON_PATH("change", mkdir, (const char *path, mode_t m), (path, m))
ON_PATH("status", statx, (int d, const char *path, int f, unsigned m, struct statx *s), (d, path, f, m, s))

DIR *opendir(const char *path) { return fails("read", 0, "opendir", path) ? NULL : REAL(opendir)(path); }

#define ON_FILE(kind, type, name, parameters, arguments) \
    type name parameters { return fails_on(kind, #name, fd) ? -1 : REAL(name) arguments; }
ON_FILE("read", ssize_t, read, (int fd, void *b, size_t n), (fd, b, n))
ON_FILE("read", ssize_t, pread64, (int fd, void *b, size_t n, off64_t o), (fd, b, n, o))
ON_FILE("change", ssize_t, write, (int fd, const void *b, size_t n), (fd, b, n))
ON_FILE("change", ssize_t, writev, (int fd, const struct iovec *v, int n), (fd, v, n))
ON_FILE("change", int, ftruncate64, (int fd, off64_t n), (fd, n))
ON_FILE("change", ssize_t, copy_file_range, (int a, off64_t *i, int fd, off64_t *j, size_t n, unsigned f),
        (a, i, fd, j, n, f))
ON_FILE("sync", int, fsync, (int fd), (fd))
ON_FILE("sync", int, fdatasync, (int fd), (fd))

/* LMDB commits by a write with O_DSYNC, which counts as a write and a sync. */
#define PWRITE(name, offset)                                                               \
    ssize_t name(int fd, const void *bytes, size_t count, offset at) {                     \
        ssize_t written = fails_on("change", "pwrite", fd) ? -1 : REAL(name)(fd, bytes, count, at); \
        return written >= 0 && fcntl(fd, F_GETFL) & O_DSYNC && fails_on("sync", "O_DSYNC", fd) ? -1 : written; \
    }
PWRITE(pwrite, off_t)
PWRITE(pwrite64, off64_t)
