// The headers compile after those of other libraries, whose macros have the names of ordinary words. The test only
// compiles this file. It imitates the libraries that a machine may lack.
#include <cstdio>
#include <sys/param.h>
#include <sys/sysmacros.h>
#include <syslog.h>
#include <termios.h>

// Qt
#define emit
#define foreach Q_FOREACH
#define forever for (;;)
#define signals public
#define slots

// curses
#define border(...) wborder(stdscr, __VA_ARGS__)
#define timeout(delay) wtimeout(stdscr, (delay))
#define ERR (-1)
#define OK (0)

// PostgreSQL
#define fprintf pg_fprintf

// X11
#define Always 2
#define Bool int
#define None 0L
#define Status int
#define Success 0

#include <portalock.hpp>

#if !defined(forever) || !defined(fprintf) || !defined(slots) || !defined(timeout)
#error "portalock.hpp has removed a macro of the program"
#endif

// These are the ways around the macros that docs/cpp.md describes.
#undef forever
#undef slots
std::vector<int> slots_after_waiting(const portalock::client &client)
{
    portalock::semaphore permits(client, "gpu", 4, (portalock::lock_options().timeout)(portalock::forever));
    return portalock::hold_guard(permits).slots();
}
