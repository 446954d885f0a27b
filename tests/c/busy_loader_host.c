/* Loads the plug-in busy_loader.c. The arguments are a URL and the plug-in. */
#include "check.h"

#include <dlfcn.h>
#include <pthread.h>
#include <unistd.h>

int main(int argc, char **argv)
{
    pthread_key_t before, after;
    /* Without a call, the linker could leave out the library, which the plug-in needs. */
    CHECK(argc == 3 && pl_status_retryable(PL_TIMEOUT));
    alarm(240);
    CHECK(pthread_key_create(&before, NULL) == 0);
    CHECK(dlopen(argv[2], RTLD_NOW) != NULL);
    /* A key is the other way to register a thread-local destructor. glibc hands keys out in order. */
    CHECK(pthread_key_create(&after, NULL) == 0 && after == before + 1);
    return 0;
}
