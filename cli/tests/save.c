// Saves 10,000 letters n in the file `data`. Each argument is one step.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include <utime.h>

enum { LENGTH = 10000, LONG_LENGTH = 40 * 4096 };
static char bytes[LONG_LENGTH];
static int file;

#define STEP(name, succeeds) \
    if (strcmp(step, name) == 0) return (succeeds)

static int perform(const char *step) {
    STEP("open", (file = open("data", O_RDWR)) >= 0);
    STEP("truncate", (file = creat("data", 0644)) >= 0);
    STEP("append", (file = open("data", O_WRONLY | O_APPEND)) >= 0);
    STEP("temporary", (file = open("data.new", O_RDWR | O_CREAT | O_TRUNC, 0644)) >= 0);
    STEP("unnamed", (file = open(".", O_RDWR | O_TMPFILE, 0644)) >= 0);
    STEP("link", dup2(file, 9) == 9 && linkat(AT_FDCWD, "/proc/self/fd/9", AT_FDCWD, "data.new", AT_SYMLINK_FOLLOW) == 0);
    STEP("reserve", fallocate(file, FALLOC_FL_KEEP_SIZE, 0, LENGTH) == 0 && lseek(file, 0, SEEK_END) == 0);
    STEP("write", write(file, bytes, LENGTH) == LENGTH);
    STEP("write-some", write(file, bytes, LENGTH) > 0);
    STEP("write-long", write(file, bytes, LONG_LENGTH) == LONG_LENGTH);
    STEP("write-unchecked", write(file, bytes, LENGTH) != 0);
    STEP("write-or-repeat", perform("write") || perform("write"));
    STEP("allocate", posix_fallocate(file, 0, LENGTH) == 0);
    STEP("punch-unchecked", fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, LENGTH) <= 0);
    STEP("skip", pwrite(file, "n", 1, LENGTH - 1) == 1);
    STEP("resize", ftruncate(file, LENGTH) == 0);
    STEP("touch", utime("data", 0) == 0);
    STEP("store", memset(mmap(0, LENGTH, PROT_WRITE, MAP_SHARED, file, 0), 'n', LENGTH) != 0);
    STEP("fsync", fsync(file) == 0);
    STEP("fdatasync", fdatasync(file) == 0);
    STEP("rename", rename("data.new", "data") == 0);
    STEP("unlink", unlink("data") == 0);
    STEP("move-aside", rename("data", "data.old") == 0);
    STEP("link-aside", (unlink("data.old"), link("data", "data.old") == 0));
    STEP("link-down", (unlink("old/data"), link("data", "old/data") == 0));
    STEP("dirsync", fsync(open(".", O_RDONLY)) == 0);
    STEP("confirm", write(1, "saved\n", 6) == 6);
    STEP("wait", sleep(60) == 0);
    return 0;
}

int main(int argc, char **argv) {
    memset(bytes, 'n', LONG_LENGTH);
    for (int index = 1; index < argc; index++)
        if (!perform(argv[index])) return 1;
    return 0;
}
