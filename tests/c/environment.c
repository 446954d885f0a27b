/* Only the first client and its first lock may read the environment. Go lets a program call `setenv` at any time, and a
 * `getenv` in another thread can then crash. */
#include "stress.h"

extern char **environ;

static atomic_int reads;

/* The library calls this function instead of that of the C library. */
char *getenv(const char *name)
{
    size_t length = strlen(name);
    reads++;
    for (char **entry = environ; *entry != NULL; entry++) {
        if (strncmp(*entry, name, length) == 0 && (*entry)[length] == '=')
            return *entry + length + 1;
    }
    return NULL;
}

/* Returns how often the environment is read for a new client and its lock. */
static int reads_for_a_client(const char *url)
{
    int before = reads;
    pl_client *client = NULL;
    ANSWERS(PL_OK, pl_client_new(url, NULL, &client, &error));
    pl_lock *lock = check_lock(client, "job");
    ANSWERS(PL_OK, pl_lock_acquire(lock, LONG_MS, &error));
    pl_lock_free(lock);
    pl_client_free(client);
    return reads - before;
}

int main(int argc, char **argv)
{
    CHECK(argc == 4);
    alarm(90);
    CHECK(reads_for_a_client(argv[2]) > 0);
    CHECK(reads_for_a_client(argv[2]) == 0);
    CHECK(reads_for_a_client("memory://other") == 0);
    return 0;
}
