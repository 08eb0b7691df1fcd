// Stores a counter in `data`, and confirms it in `confirmed`. The argument is the way in which it syncs `data`.
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/io_uring.h>
#include <pthread.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static int data;
static _Alignas(4096) long page[512];
static _Atomic long written;

static long commit_on_ring(int write_flags, long sync_offset) {
    struct io_uring_params parameters = {0};
    int ring = syscall(SYS_io_uring_setup, 2, &parameters);
    if (ring < 0) err(1, "no ring");
    unsigned *words = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, ring, IORING_OFF_SQ_RING);
    struct io_uring_sqe *entries = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, ring, IORING_OFF_SQES);
    page[0]++;
    entries[0] = (struct io_uring_sqe){
        .opcode = IORING_OP_WRITE, .flags = write_flags, .fd = data, .addr = (long)page, .len = sizeof page};
    entries[1] = (struct io_uring_sqe){.opcode = IORING_OP_FSYNC, .fd = data, .off = sync_offset};
    words[parameters.sq_off.array / 4 + 1] = 1;
    words[parameters.sq_off.tail / 4] = 2;
    if (syscall(SYS_io_uring_enter, ring, 2, 2, IORING_ENTER_GETEVENTS, 0L, 0L) != 2) err(1, "enter");
    munmap(words, 4096);
    munmap(entries, 4096);
    close(ring);
    return page[0];
}

static void *write_record(void *unused) {
    usleep(50);
    page[0]++;
    if (pwrite(data, page, sizeof page, 0) < 0) err(1, "write");
    written = page[0];
    return unused;
}

// Wrong: an fsync does not cover a write that ends during it.
static long commit_as_group(void) {
    pthread_t writer;
    pthread_create(&writer, 0, write_record, 0);
    fdatasync(data);
    long covered = written;
    pthread_join(writer, 0);
    return covered;
}

int main(int argc, char **argv) {
    int confirmations = open("confirmed", O_RDWR | O_CREAT | O_DSYNC, 0644);
    long confirmed = 0;
    // Wrong: an FSYNC with an offset and no length covers only the page at that offset.
    long sync_offset = strcmp(argv[1], "offset") == 0 ? 2 * sizeof page : 0;
    data = open("data", O_RDWR | O_CREAT | (sync_offset ? 0 : O_DIRECT), 0644);
    if (read(data, page, sizeof page) < 0 || read(confirmations, &confirmed, 8) < 0) err(1, "read");
    if (page[0] < confirmed) errx(1, "a confirmed commit is lost");
    // With a second argument, it commits only once.
    do {
        int flags = strcmp(argv[1], "unlinked") == 0 ? 0 : IOSQE_IO_LINK;
        confirmed = strcmp(argv[1], "group") == 0 ? commit_as_group() : commit_on_ring(flags, sync_offset);
        if (pwrite(confirmations, &confirmed, 8, 0) < 0) err(1, "confirm");
    } while (argc == 2 && usleep(300000) == 0);
}
