// Three replicas keep a counter in memory. A write needs two of them, and so does a read. One restart loses a write, if it
// is in a chain of partitions. Runs with more restarts do not count. The wrong fix saves the counter only at each third write.
#include "common.h"

struct message { long from, boot, round, value; };
enum { CLIENT = 3 };
static struct sockaddr members[3];
static struct message own;
static int port;

static void broadcast(void) {
    for (int index = 0; index < 3; index++) sendto(port, &own, sizeof own, 0, &members[index], sizeof *members);
}

static void replicate(void) {
    // The size of the file is the saved value.
    int file = open_durable("value");
    own.value = lseek(file, 0, SEEK_END);
    getrandom(&own.boot, sizeof own.boot, 0);
    for (;; broadcast(), sleep_ms(VERSION >= HARMLESS ? 230 : 200)) {
        struct message in;
        struct sockaddr sender;
        while (recvfrom(port, &in, sizeof in, 0, &sender, &(socklen_t){sizeof sender}) > 0) {
            if (in.value > own.value && (VERSION == FIX || (VERSION == WRONG_FIX && in.value % 3 == 0))) {
                ftruncate(file, in.value);
                fsync(file);
            }
            if (in.value > own.value) own.value = in.value;
            if (in.from != CLIENT) continue;
            own.round = in.round;
            sendto(port, &own, sizeof own, 0, &sender, sizeof sender);
        }
    }
}

static void write_and_read(void) {
    long confirmed = 0, boots[3] = {0}, restarts = 0;
    for (own.round = 1; is_working(); own.round++) {
        long answered = 0, highest = 0;
        own.value = own.round % 4 == 1 ? own.round : 0;
        broadcast();
        sleep_ms(500);
        for (struct message in; recv(port, &in, sizeof in, 0) > 0; boots[in.from] = in.boot) {
            restarts += boots[in.from] && boots[in.from] != in.boot;
            if (in.round != own.round) continue;
            answered |= 1 << in.from;
            if (in.value > highest) highest = in.value;
        }
        if (__builtin_popcount(answered) < 2) continue;
        if (own.value) confirmed = own.value;
        if (highest < confirmed && restarts == 1 && answered != 7) fail("one restart loses a write");
    }
}

int main(void) {
    port = open_port(SOCK_DGRAM | SOCK_NONBLOCK);
    for (int index = 0; index < 3; index++) members[index] = address_of((char[]){'m', '0' + index, 0});
    own.from = getenv("IS_CLIENT") ? CLIENT : atoi(getenv("MEMBER"));
    if (own.from == CLIENT) write_and_read();
    else replicate();
}
