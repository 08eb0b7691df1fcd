// A client keeps its connection after a timeout, and takes the late reply for the next one. The wrong fix waits longer.
#include "common.h"

static void handle(int link, struct request request) { reply(link, request.key); }

int main(void) {
    if (!getenv("IS_CLIENT")) serve(handle);
    int link = connect_to_server();
    for (int key = 0, value; is_working(); key++, sleep_ms(VERSION >= HARMLESS ? 230 : 300)) {
        bool is_sent = transmit(link, &(struct request){GET, key}, sizeof(struct request));
        if (is_sent && VERSION != FIX && !is_readable(link, VERSION == WRONG_FIX ? 2000 : 1000)) continue;
        if (!is_sent || !receive(link, &value, sizeof value)) {
            close(link);
            link = connect_to_server();
        } else if (value != key) {
            fail("a reply belongs to another request");
        }
    }
}
