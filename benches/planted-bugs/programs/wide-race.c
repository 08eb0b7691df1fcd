// Two threads log between their read and their write of a balance. The wrong fix unlocks before the write.
#include "common.h"

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static volatile int balance;

static void *deposit(void *unused) {
    for (int line = 0; VERSION >= HARMLESS && line < 3; line++) log_line("a customer arrives");
    if (VERSION >= WRONG_FIX) pthread_mutex_lock(&lock);
    int old = balance;
    log_line("read");
    if (VERSION == WRONG_FIX) pthread_mutex_unlock(&lock);
    log_line("added");
    balance = old + 1;
    if (VERSION == FIX) pthread_mutex_unlock(&lock);
    return unused;
}

int main(void) {
    pthread_t threads[2];
    for (int index = 0; index < 2; index++) pthread_create(&threads[index], NULL, deposit, NULL);
    for (int index = 0; index < 2; index++) pthread_join(threads[index], NULL);
    if (balance != 2) fail("a deposit is lost");
}
