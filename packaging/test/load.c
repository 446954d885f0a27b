/* load LIBRARY URL: loads the library at run time, as Ruby's ffi does, and takes a lock. */
#include <dlfcn.h>
#include <portalock.h>
#include <stdio.h>

#define LOADED(function) ((__typeof__(function) *)dlsym(library, #function))

int main(int argc, char **argv)
{
    if (argc != 3)
        return 2;
    void *library = dlopen(argv[1], RTLD_NOW | RTLD_LOCAL);
    if (!library) {
        (void)fprintf(stderr, "%s\n", dlerror());
        return 1;
    }

    pl_client *client = NULL;
    pl_lock *lock = NULL;
    if (LOADED(pl_client_new)(argv[2], NULL, &client, NULL) == PL_OK &&
        LOADED(pl_lock_new)(client, "consumer", NULL, &lock, NULL) == PL_OK &&
        LOADED(pl_lock_acquire)(lock, 10000, NULL) == PL_OK)
        puts("holds");
    LOADED(pl_lock_free)(lock);
    LOADED(pl_client_free)(client);
    return 0;
}
