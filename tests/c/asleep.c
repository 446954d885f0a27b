/*
 * A library for LD_PRELOAD that imitates a machine's sleep. Once the file in ASLEEP exists, the
 * clock that counts the time asleep is an hour ahead, and the other clocks are not.
 */
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): libc's names are reserved. */
int clock_gettime(clockid_t clock, struct timespec *time)
{
    int result = (int)syscall(SYS_clock_gettime, clock, time);
    const char *file = getenv("ASLEEP");
    if (result == 0 && clock == CLOCK_BOOTTIME && file != NULL && access(file, F_OK) == 0) {
        time->tv_sec += 3600;
    }
    return result;
}
