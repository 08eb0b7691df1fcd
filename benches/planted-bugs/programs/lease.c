// A worker takes a lease, prepares its job, and commits without a second look. The wrong fix takes a longer lease.
#include "common.h"

int main(void) {
    if (getenv("IS_CLIENT")) {
        while (is_working()) sleep(1);
        return 0;
    }
    for (;; sleep_ms(300)) {
        double expiry = now() + (VERSION == WRONG_FIX ? 12 : 8);
        sleep_ms(VERSION >= HARMLESS ? 610 : 700);
        double committed_at = now();
        if (VERSION == FIX && committed_at > expiry) continue;
        if (committed_at > expiry) fail("a job is committed without its lease");
    }
}
