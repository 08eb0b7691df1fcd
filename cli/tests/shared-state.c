// Counts in each kind of memory that a fork does not copy, and prints the counts. A snapshot that misses one gives a
// later run other output than its repetition from the start.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/shm.h>
#include <sys/wait.h>
#include <unistd.h>

enum { PAGES = 64, BYTES = PAGES * 4096, KINDS = 6 };

static char *map(int flags, int descriptor) {
    char *memory = mmap(NULL, BYTES, PROT_READ | PROT_WRITE, flags, descriptor, 0);
    if (memory == MAP_FAILED) abort();
    return memory;
}

static char *map_file(int descriptor) {
    if (ftruncate(descriptor, BYTES)) abort();
    return map(MAP_SHARED, descriptor);
}

int main(void) {
    int closed = memfd_create("closed", 0), log = open("/dev/shm/log", O_RDWR | O_CREAT | O_APPEND, 0600);
    char *kinds[KINDS] = {
        map(MAP_SHARED | MAP_ANONYMOUS, -1),
        map_file(closed),
        map_file(open("/dev/shm/counts", O_RDWR | O_CREAT, 0600)),
        map_file(open("/tmp/counts", O_RDWR | O_CREAT, 0600)),
        shmat(shmget(IPC_PRIVATE, BYTES, 0600), NULL, 0),
        map(MAP_PRIVATE | MAP_ANONYMOUS, -1),
    };
    char *guarded = map(MAP_SHARED | MAP_ANONYMOUS, -1), *wiped = kinds[KINDS - 1];
    close(closed);
    madvise(wiped, BYTES, MADV_WIPEONFORK);
    // This process waits while its child works, so the node has a second one in each snapshot.
    if (fork()) return wait(NULL), 1;

    for (int round = 0;; round++) {
        // Later rounds reach pages that are holes in the snapshot.
        int page = round % PAGES * 4096;
        for (int kind = 0; kind < KINDS; kind++) printf("%d %d ", ++kinds[kind][0], ++kinds[kind][page]);
        mprotect(guarded, BYTES, PROT_READ | PROT_WRITE);
        printf("%d ", ++guarded[0]);
        mprotect(guarded, BYTES, PROT_NONE);
        if (write(log, "x", 1) != 1) abort();
        printf("%ld\n", (long)lseek(log, 0, SEEK_END));
        fflush(stdout);

        int status;
        if (!fork()) _exit(wiped[0]);
        if (wait(&status) < 0 || status) return fputs("a fork has kept wiped memory\n", stderr), 1;
        usleep(500000);
    }
}
