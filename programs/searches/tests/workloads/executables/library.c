// Uses libvoidstar.so as an SDK does. The arguments are a mode and a message.
#include <dlfcn.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

int main(int count, char **arguments) {
    void *library = dlopen(count > 3 ? arguments[3] : "/usr/lib/libvoidstar.so", RTLD_NOW);
    if (!library) return puts(dlerror()), 1;
    void (*send)(const char *, size_t) = dlsym(library, "fuzz_json_data");
    uint64_t (*draw)(void) = dlsym(library, "fuzz_get_random");
    _Bool (*notify)(size_t) = dlsym(library, "notify_coverage");
    if (notify(7)) return 1;

    static char large[(16 << 20) + 1];
    if (!strcmp(arguments[1], "large")) return send(large, sizeof large), 0;
    if (!strcmp(arguments[1], "sample")) {
        // This loop needs numbers that vary, in a shrunk run too.
        while (draw() < UINT64_MAX - UINT64_MAX / 200) {}
    } else {
        int is_guided = !strcmp(arguments[1], "guided");
        for (int step = 1; step <= 12; step++) {
            if (draw() % 2) return 0;
            char line[256];
            int length = sprintf(line, "{\"antithesis_guidance\":{\"id\":\"steps\",\"guidance_type\":\"numeric\","
                "\"maximize\":true,\"hit\":true,\"guidance_data\":{\"left\":%d,\"right\":12}}}", step);
            if (is_guided) send(line, length);
        }
    }
    send(arguments[2], strlen(arguments[2]));
    return 0;
}
