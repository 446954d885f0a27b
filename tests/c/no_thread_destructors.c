/* Ends the program if the library registers a thread-local destructor. glibc takes the dynamic loader's lock for that,
 * so a slow dlopen could stop the keep-alive thread. tests/support/program.rs links this file into every C program. */
#include <stdio.h>
#include <stdlib.h>

/* NOLINTNEXTLINE(bugprone-reserved-identifier): this definition replaces the one in glibc. */
__attribute__((weak)) int __cxa_thread_atexit_impl(void (*destructor)(void *), void *object, void *library)
{
    (void)destructor, (void)object, (void)library;
    fputs("the library registers a thread-local destructor; see src/base/pthread.rs\n", stderr);
    abort();
}
