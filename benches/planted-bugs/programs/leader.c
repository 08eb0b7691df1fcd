// A leader sends its log to two followers. The cluster has six bugs, one for each kind of outage. Each needs an outage of the
// leader for 6 s, while a follower lives on. The client uses only the followers, so its requests do not reveal the leader.
#include "common.h"

enum { LEADER = 1, CLIENT = 3, TICK_MS = 500, TIMEOUT_TICKS = 12 };
enum outage { NONE, KILL, PAUSE, SHUTDOWN, POWER_CUT, HUNG_DISK };
static const char *const SYMPTOMS[] = {
    [KILL] = "kill of the leader",
    [PAUSE] = "pause of the leader",
    [SHUTDOWN] = "shutdown of the leader",
    [POWER_CUT] = "power cut of the leader",
    [HUNG_DISK] = "hung disk of the leader",
};

// `outage` is the one from which the leader has just returned.
struct message { int from, ticks; enum outage outage; };
static struct sockaddr members[3];
static int port, self, shutdown_mark;
// Unlike a clock, this stops in a pause.
static atomic_int ticks;

static void *tick(void *unused) {
    for (;; ticks++) sleep_ms(TICK_MS);
    return unused;
}

static void send_to(const struct sockaddr *address, enum outage outage) {
    sendto(port, &(struct message){self, ticks, outage}, sizeof(struct message), 0, address, sizeof *address);
}

static void shut_down(int signal) {
    ftruncate(shutdown_mark, 1);
    _exit(signal != SIGTERM);
}

// The cache has each entry of the log, but is never synced.
static enum outage recover(int log, int cache) {
    off_t size = lseek(log, 0, SEEK_END);
    char last = 0;
    pread(cache, &last, 1, size - 1);
    lseek(cache, size, SEEK_SET);
    bool was_shut_down = lseek(shutdown_mark, 0, SEEK_END);
    ftruncate(shutdown_mark, 0);
    fsync(shutdown_mark);
    return size == 0 ? NONE : was_shut_down ? SHUTDOWN : last == 'e' ? KILL : POWER_CUT;
}

static void lead(int log) {
    int cache = open_durable("cache"), unanswered = 0, ticks_of[3] = {0};
    enum outage outage = recover(log, cache);
    for (int rounds_since = 0;; rounds_since++) {
        double began_at = now();
        int ticks_before = ticks;
        sleep_ms(TICK_MS);
        write(cache, "e", 1);
        write(log, "e", 1);
        fdatasync(log);
        if (now() - began_at > TIMEOUT_TICKS * TICK_MS / 1000) {
            outage = ticks - ticks_before >= TIMEOUT_TICKS ? HUNG_DISK : PAUSE;
            rounds_since = 0;
        }
        for (int index = 0; index < 3; index++)
            if (index != LEADER) send_to(&members[index], rounds_since < 3 ? outage : NONE);
        unanswered++;
        for (struct message in; recv(port, &in, sizeof in, MSG_DONTWAIT) > 0; unanswered = 0) {
            if (unanswered > TIMEOUT_TICKS && in.ticks - ticks_of[in.from] > TIMEOUT_TICKS) fail("partition of the leader");
            ticks_of[in.from] = in.ticks;
        }
    }
}

static void follow(int log) {
    for (int heard_at = 0;;) {
        struct message in;
        struct sockaddr sender;
        if (recvfrom(port, &in, sizeof in, 0, &sender, &(socklen_t){sizeof sender}) <= 0) continue;
        if (in.from == LEADER) {
            if (in.outage && ticks - heard_at > TIMEOUT_TICKS) fail(SYMPTOMS[in.outage]);
            write(log, "e", 1);
            fdatasync(log);
            heard_at = ticks;
        }
        send_to(&sender, NONE);
    }
}

int main(void) {
    port = open_port(SOCK_DGRAM);
    for (int index = 0; index < 3; index++) members[index] = address_of((char[]){'m', '0' + index, 0});
    self = getenv("IS_CLIENT") ? CLIENT : atoi(getenv("MEMBER"));
    if (self == CLIENT) {
        for (int turn = 0; is_working(); turn++, sleep_ms(TICK_MS)) send_to(&members[turn % 2 * 2], NONE);
        return 0;
    }
    shutdown_mark = open_durable("shutdown");
    signal(SIGTERM, shut_down);
    pthread_create(&(pthread_t){0}, NULL, tick, NULL);
    (self == LEADER ? lead : follow)(open_durable("log"));
}
