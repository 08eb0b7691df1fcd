/* Loaded before the C library. Reads by position fail if they extend past byte FAIL_FROM, as on a failing disk. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))
#define READ(name, offset)                                          \
    ssize_t name(int fd, void *bytes, size_t n, offset at) {        \
        const char *from = getenv("FAIL_FROM");                     \
        if (from && at + (offset)n > atoll(from)) {                 \
            errno = EIO;                                            \
            return -1;                                              \
        }                                                           \
        return REAL(name)(fd, bytes, n, at);                        \
    }
READ(pread, off_t)
READ(pread64, off64_t)
