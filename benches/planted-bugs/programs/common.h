// A protocol of one request and one reply, and other parts that the programs share.
#define _GNU_SOURCE
#include <fcntl.h>
#include <netdb.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

// The values of the macro VERSION. Each later version also has the harmless change.
enum { BUG, HARMLESS, WRONG_FIX, FIX };
enum { PING, PUT, GET };
enum { KEYS = 4096, PORT = 7 };

struct request { int verb, key; };

static inline void fail(const char *symptom) {
    fprintf(stderr, "planted: %s\n", symptom);
    exit(1);
}

static inline void log_line(const char *line) { dprintf(STDOUT_FILENO, "%s\n", line); }

static inline void sleep_ms(int millis) { usleep(1000 * millis); }

static inline double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

// Whether the workload goes on. Its time counts from the first call.
static inline bool is_working(void) {
    static double end;
    if (!end) end = now() + atoi(getenv("SAMESTEP_FAULT_SECONDS"));
    return now() < end;
}

static inline void sync_directory(void) {
    int directory = open(".", O_RDONLY);
    fsync(directory);
    close(directory);
}

static inline int open_durable(const char *path) {
    int file = open(path, O_CREAT | O_RDWR, 0644);
    fsync(file);
    sync_directory();
    return file;
}

static inline struct sockaddr address_of(const char *host) {
    struct addrinfo *found;
    while (getaddrinfo(host, NULL, &(struct addrinfo){.ai_family = AF_INET}, &found)) sleep_ms(100);
    ((struct sockaddr_in *)found->ai_addr)->sin_port = htons(PORT);
    struct sockaddr address = *found->ai_addr;
    freeaddrinfo(found);
    return address;
}

static inline int open_port(int type) {
    int port = socket(AF_INET, type, 0);
    setsockopt(port, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    bind(port, (void *)&(struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(PORT)}, sizeof(struct sockaddr_in));
    if (type == SOCK_STREAM) listen(port, 64);
    return port;
}

static inline bool is_readable(int link, int millis) {
    return poll(&(struct pollfd){.fd = link, .events = POLLIN}, 1, millis) == 1;
}

static inline bool receive(int link, void *buffer, int size) {
    for (int done = 0, count; done < size; done += count)
        if (!is_readable(link, 1000) || (count = read(link, (char *)buffer + done, size - done)) <= 0) return false;
    return true;
}

static inline bool transmit(int link, const void *buffer, int size) { return send(link, buffer, size, MSG_NOSIGNAL) == size; }

static inline void reply(int link, int value) { transmit(link, &value, sizeof value); }

// Serves one connection at a time, until it ends or is idle for a second.
static inline _Noreturn void serve(void (*handle)(int link, struct request)) {
    for (int port = open_port(SOCK_STREAM);;) {
        int link = accept(port, NULL, NULL);
        for (struct request request; receive(link, &request, sizeof request);) handle(link, request);
        close(link);
    }
}

static inline int connect_to_server(void) {
    static struct sockaddr address;
    if (!address.sa_family) address = address_of("server");
    for (;; sleep_ms(250)) {
        int link = socket(AF_INET, SOCK_STREAM, 0);
        setsockopt(link, SOL_SOCKET, SO_SNDTIMEO, &(struct timeval){.tv_sec = 1}, sizeof(struct timeval));
        if (connect(link, &address, sizeof address) == 0) return link;
        close(link);
    }
}

// Repeats a request on new connections until it has a reply.
static inline int ask(int verb, int key) {
    static int link = -1;
    for (int value;; sleep_ms(100)) {
        if (link < 0) link = connect_to_server();
        struct request request = {verb, key};
        if (transmit(link, &request, sizeof request) && receive(link, &value, sizeof value)) return value;
        close(link);
        link = -1;
    }
}

// The client of a store.
static inline void put_and_check(void) {
    int count = 0;
    for (; is_working(); sleep_ms(300)) {
        if (VERSION >= HARMLESS) ask(PING, 0);
        ask(PUT, count++);
    }
    for (int key = 0; key < count; key++)
        if (!ask(GET, key)) fail("a confirmed key is lost");
}
