/* Acquires and releases a free lock argv[2] times. Two system calls mark each acquire in a trace. */
#include "check.h"
#include <unistd.h>

int main(int argc, char **argv)
{
    CHECK(argc == 3);
    pl_client *client = check_client(argv[1]);
    pl_lock *lock = check_lock(client, "pairs");
    for (int left = atoi(argv[2]); left > 0; left--) {
        CHECK(getppid() >= 0);
        ANSWERS(PL_OK, pl_lock_acquire(lock, PL_DEFAULT, &error));
        CHECK(getpgrp() >= 0);
        ANSWERS(PL_OK, pl_lock_release(lock, &error));
    }
    return 0;
}
