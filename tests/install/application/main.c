/* Takes a lock, and prints the version of the library. argv[1] is the server's URL. */
#include <portalock.h>
#include <stdio.h>

int main(int argc, char **argv)
{
    pl_client *client = NULL;
    pl_lock *lock = NULL;
    const bool holds = argc == 2 && pl_client_new(argv[1], NULL, &client, NULL) == PL_OK &&
                       pl_lock_new(client, "application", NULL, &lock, NULL) == PL_OK &&
                       pl_lock_acquire(lock, 60000, NULL) == PL_OK;
    if (holds)
        puts(pl_version());
    pl_lock_free(lock);
    pl_client_free(client);
    return !holds;
}
