// Calls whose effect ext4 limits to a part of a file. `record` runs them on Linux, and tests/it/crash.rs on a node.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

// No folio of the page cache has both offsets.
enum { NEAR = 0, FAR = 4 << 20, PAGE = 4096 };

#define IS(name) (strcmp(argv[1], name) == 0)

int main(int argc, char **argv) {
    if (argc != 2) return 2;
    int file = open("pages", O_RDWR | O_CREAT, 0644);
    if (IS("setup")) return pwrite(file, "o", 1, NEAR) != 1 || pwrite(file, "o", 1, FAR) != 1 || fsync(file);
    if (IS("show")) {
        char letters[3] = "";
        return pread(file, letters, 1, NEAR) != 1 || pread(file, letters + 1, 1, FAR) != 1 || puts(letters) < 0;
    }
    if (IS("long_write")) {
        static char bytes[40000];
        return printf("%zd\n", write(creat("long", 0644), bytes, sizeof bytes)) < 0;
    }
    if (IS("msync_near") || IS("msync_far") || IS("msync_both")) {
        char *map = mmap(0, FAR + PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
        map[NEAR] = map[FAR] = 'n';
        return msync(map + (IS("msync_far") ? FAR : NEAR), IS("msync_both") ? FAR + 1 : 1, MS_SYNC);
    }
    if (pwrite(file, "n", 1, FAR) != 1) return 1;
    int second = open("pages", O_WRONLY | (IS("O_SYNC") ? O_SYNC : IS("O_DSYNC") ? O_DSYNC : 0));
    int flags = IS("RWF_SYNC") ? RWF_SYNC : IS("RWF_DSYNC") ? RWF_DSYNC : 0;
    return pwritev2(second, &(struct iovec){"n", 1}, 1, NEAR, flags) != 1 || (IS("fdatasync") && fdatasync(second));
}
