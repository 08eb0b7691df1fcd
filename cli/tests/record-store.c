// A store of numbered records, and its client. The argument is `client`, `careful`, or the name of a planted bug.
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { RECORD_BYTES = 8192, RECORDS_MAX = 100 };
static const char *mode;

static int has_bug(const char *name) { return strcmp(mode, name) == 0; }

static void stop(const char *reason) {
    fprintf(stderr, "%s\n", reason);
    exit(1);
}

static char store(int log, char number) {
    char record[RECORD_BYTES];
    memset(record, number, sizeof record);
    if (pwrite(log, record, sizeof record, number * RECORD_BYTES) != RECORD_BYTES && !has_bug("ignores-write")) {
        stop("a write failed");
    }
    if (fsync(log) != 0 && !(has_bug("repeats-fsync") && fsync(log) == 0)) abort();
    return 'y';
}

static char load(int log, char number) {
    char record[RECORD_BYTES] = {0};
    int wrong = pread(log, record, sizeof record, number * RECORD_BYTES) < 0;
    for (int i = 0; i < RECORD_BYTES; i++) wrong += record[i] != number;
    if (wrong == 1 && !has_bug("has-no-checksum")) stop("a record is corrupt");
    return wrong ? 'n' : 'y';
}

static void serve(void) {
    // The other volume outlives the server's own disk.
    char mark[80];
    snprintf(mark, sizeof mark, "/registry/%s", getenv("HOSTNAME"));
    if (access(mark, F_OK) == 0 && access("/data/log", F_OK) != 0 && !has_bug("trusts-empty-disk")) {
        stop("the log is gone");
    }
    close(open(mark, O_CREAT | O_WRONLY, 0644));
    int log = open("/data/log", O_CREAT | O_RDWR, 0644), server = socket(AF_INET, SOCK_DGRAM, 0);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(7)};
    if (bind(server, (struct sockaddr *)&address, sizeof address) != 0) stop("cannot bind");
    for (;;) {
        char request[3];
        socklen_t length = sizeof address;
        if (recvfrom(server, request, 3, 0, (struct sockaddr *)&address, &length) != 3) continue;
        request[2] = request[0] == 'w' ? store(log, request[1]) : load(log, request[1]);
        sendto(server, request, 3, 0, (struct sockaddr *)&address, length);
    }
}

// Returns 0 if there is no answer.
static char ask(const char *host, char kind, char number) {
    struct addrinfo hints = {.ai_family = AF_INET, .ai_socktype = SOCK_DGRAM}, *found;
    if (getaddrinfo(host, "7", &hints, &found) != 0) return 0;
    int client = socket(AF_INET, SOCK_DGRAM, 0);
    struct timeval timeout = {.tv_usec = 200000};
    setsockopt(client, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    char message[3] = {kind, number, 0};
    sendto(client, message, 3, 0, found->ai_addr, found->ai_addrlen);
    if (recv(client, message, 3, 0) != 3) message[2] = 0;
    close(client);
    freeaddrinfo(found);
    return message[2];
}

static void work(void) {
    const char *hosts[] = {"store-1", "store-2"};
    char confirmed[RECORDS_MAX] = {0};
    time_t end = time(NULL) + atoi(getenv("SAMESTEP_FAULT_SECONDS"));
    for (int number = 1; number < RECORDS_MAX && time(NULL) <= end; number++, usleep(100000)) {
        confirmed[number] = ask(hosts[number % 2], 'w', number);
    }
    for (int number = 1; number < RECORDS_MAX; number++) {
        char answer = 0;
        while (confirmed[number] && !(answer = ask(hosts[number % 2], 'r', number))) usleep(100000);
        if (answer == 'n') stop("a confirmed record is wrong");
    }
}

int main(int count, char **arguments) {
    mode = arguments[count - 1];
    strcmp(mode, "client") == 0 ? work() : serve();
}
