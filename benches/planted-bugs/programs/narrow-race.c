// Two threads increment a counter, with no call between the read and the write. The wrong fix locks in only one of them.
#include "common.h"

enum { ROUNDS = 40 };
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static volatile int counter;

static void *count(void *is_first) {
    bool locks = VERSION == FIX || (VERSION == WRONG_FIX && is_first);
    if (VERSION >= HARMLESS) log_line("counting");
    for (int round = 0; round < ROUNDS; round++, sleep_ms(is_first ? 47 : 53)) {
        if (locks) pthread_mutex_lock(&lock);
        counter = counter + 1;
        if (locks) pthread_mutex_unlock(&lock);
    }
    return NULL;
}

int main(void) {
    pthread_t first;
    pthread_create(&first, NULL, count, &(bool){true});
    count(NULL);
    pthread_join(first, NULL);
    if (counter != 2 * ROUNDS) fail("an increment is lost");
}
