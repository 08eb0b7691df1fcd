// An HTTP server with a thread per request. Each request appends a byte to a file, and gets the file's length.

#include <fcntl.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static int file;

static void *serve(void *argument) {
    int client = (intptr_t)argument;
    char text[1024] = "";
    size_t length = 0;
    ssize_t count = 1;
    while (count > 0 && !strstr(text, "\r\n\r\n")) {
        count = read(client, text + length, sizeof text - 1 - length);
        length += count > 0 ? count : 0;
    }
    pthread_mutex_lock(&lock);
    long total = count > 0 && write(file, "+", 1) == 1 && fdatasync(file) == 0 ? lseek(file, 0, SEEK_END) : -1;
    pthread_mutex_unlock(&lock);
    if (total > 0) {
        int digits = snprintf(NULL, 0, "%ld", total);
        length = sprintf(text, "HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%ld", digits, total);
        send(client, text, length, MSG_NOSIGNAL);
    }
    close(client);
    return NULL;
}

int main(void) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(80)};
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    file = open("count", O_WRONLY | O_CREAT | O_APPEND, 0600);
    if (file < 0 || fsync(open(".", O_RDONLY)) || bind(listener, (void *)&address, sizeof address) || listen(listener, 16)) {
        perror("counter");
        return 1;
    }
    for (;;) {
        pthread_t thread;
        intptr_t client = accept(listener, NULL, NULL);
        if (client >= 0 && pthread_create(&thread, NULL, serve, (void *)client) == 0) pthread_detach(thread);
    }
}
