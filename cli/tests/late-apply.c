// One thread raises an index, and then applies its entry. Another stores both every 100 ms. With an argument, the
// first holds the lock for both steps.
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

static struct {
    pthread_mutex_t mutex;
    long numbers[2];
} state = {PTHREAD_MUTEX_INITIALIZER, {0, 0}};
static int file;

static void *commit(void *unused) {
    for (;; usleep(100000)) {
        pthread_mutex_lock(&state.mutex);
        if (pwrite(file, state.numbers, sizeof state.numbers, 0) > 0) fdatasync(file);
        pthread_mutex_unlock(&state.mutex);
    }
    return unused;
}

int main(int count, char **arguments) {
    (void)arguments;
    file = open("/data/state", O_CREAT | O_RDWR, 0644);
    if (read(file, state.numbers, sizeof state.numbers) < 0 || state.numbers[0] != state.numbers[1]) {
        fputs("an entry is skipped\n", stderr);
        return 1;
    }
    pthread_t thread;
    pthread_create(&thread, NULL, commit, NULL);
    for (;; usleep(30000)) {
        pthread_mutex_lock(&state.mutex);
        state.numbers[0]++;
        if (count == 1) {
            pthread_mutex_unlock(&state.mutex);
            pthread_mutex_lock(&state.mutex);
        }
        state.numbers[1]++;
        pthread_mutex_unlock(&state.mutex);
    }
}
