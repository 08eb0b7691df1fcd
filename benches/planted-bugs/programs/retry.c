// A client repeats a payment whose reply is lost, so it is booked twice. The wrong fix covers each second payment.
#include "common.h"

static void handle(int link, struct request request) {
    static int bookings[KEYS];
    bool is_checked = VERSION == FIX || (VERSION == WRONG_FIX && request.key % 2);
    if (request.verb == PUT && !(is_checked && bookings[request.key])) bookings[request.key]++;
    reply(link, bookings[request.key]);
}

int main(void) {
    if (!getenv("IS_CLIENT")) serve(handle);
    for (int key = 0; is_working(); key++, sleep_ms(300)) {
        if (VERSION >= HARMLESS) ask(PING, 0);
        if (ask(PUT, key) > 1) fail("a payment is booked twice");
    }
}
