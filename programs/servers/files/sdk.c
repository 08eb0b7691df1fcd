// Sends a message through libvoidstar.so, and becomes the program that stops faults.
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int main(void) {
    const char *message = "{\"antithesis_setup\":{\"status\":\"complete\"}}";
    void (*send)(const char *, size_t) = dlsym(dlopen("/usr/lib/libvoidstar.so", RTLD_NOW), "fuzz_json_data");
    send(message, strlen(message));
    return execl(getenv("ANTITHESIS_STOP_FAULTS"), "stop", "1", NULL);
}
