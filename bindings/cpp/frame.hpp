/**
 * @file
 * portalock for C++17 and newer. It wraps the C interface of portalock.h in owning objects, exceptions and
 * std::chrono. It has no library of its own: link the program as a C program. Before glibc 2.34, add `-pthread`.
 *
 * Rules for everything in this header:
 *
 * - Thread-safety. Several threads may call every member function at the same time, const or not. The
 *   exceptions are constructors, moves, assignments and destructors: no other thread may use the object
 *   meanwhile.
 * - Errors. A function without a `std::error_code &` throws portalock::error. This is a std::system_error
 *   whose code is of portalock::category(). The overload with a `std::error_code &` as its last parameter does
 *   not throw, and always sets the code. With -fno-exceptions, a function that would throw writes the message
 *   to stderr and calls std::terminate.
 * - Times are any std::chrono::duration, rounded up to whole milliseconds. A negative time counts as 0, which
 *   makes one attempt if it is a time to wait. The longest time is a year (366 days); a longer one counts as
 *   a year.
 * - Objects can be moved, but not copied. An object is empty if it was moved from, or if its construction
 *   failed with an error code. The functions of an empty object fail with errc::invalid and do no harm.
 * - Callables are moved into the library. It calls them on its callback thread, and destroys them exactly once,
 *   also if the function that takes them fails. If a callable throws, the program ends with std::terminate, as
 *   for a std::thread, because no caller could catch the exception.
 * - Versions. A program and its shared libraries may be built with different versions of this header, if no object
 *   passes between them. Errors may pass. But the linker keeps only one copy of a template that both use with the same
 *   types, such as std::make_unique<portalock::lock>. Threads that share such a lock can then get errc::active in
 *   place of a wait, so build both with one version. Do that for static libraries too.
 * - The rules of portalock.h for signal handlers, the signal mask and the stack apply here too.
 */
#ifndef PORTALOCK_HPP
#define PORTALOCK_HPP

// A compiler goes on after an #error. So the rest is left out, or its errors would bury this one.
#if !defined(__cplusplus) || __cplusplus < 201703L
#error "portalock.hpp needs C++17 or newer: compile with -std=c++17, or use the C interface of portalock.h"
#else

#include <portalock.h>

#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <exception>
#include <functional>
#include <iterator>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <type_traits>
#include <utility>
#include <vector>

#if __cplusplus >= 202002L && defined(__has_include)
#if __has_include(<stop_token>)
#include <stop_token>
#endif
#endif
#if defined(__cpp_lib_jthread)
/// Defined if the compiler has std::stop_token. Then the overloads that take one exist.
#define PORTALOCK_HAS_STOP_TOKEN 1
#endif

#if defined(__cpp_exceptions) || defined(__EXCEPTIONS)
/// Defined if the compiler has exceptions. Without exceptions, the program ends where one would be thrown.
#define PORTALOCK_HAS_EXCEPTIONS 1
#endif

/// @cond
// The linker keeps one copy of each inline function, also if two versions of this header have defined it. So the
// version is in the symbol of each function that depends on the layout of an object: by a namespace in `detail`, and
// elsewhere by the attribute PORTALOCK_ABI. The public classes cannot be in that namespace, because programs declare
// them ahead. A class without the attribute has to keep its layout for ever.
#define PORTALOCK_JOIN(major, minor, patch) v##major##_##minor##_##patch
#define PORTALOCK_NAME(major, minor, patch) PORTALOCK_JOIN(major, minor, patch)
#define PORTALOCK_RELEASE PORTALOCK_NAME(PORTALOCK_VERSION_MAJOR, PORTALOCK_VERSION_MINOR, PORTALOCK_VERSION_PATCH)
#define PORTALOCK_QUOTE(name) #name
#define PORTALOCK_TEXT(name) PORTALOCK_QUOTE(name)
#define PORTALOCK_ABI gnu::abi_tag(PORTALOCK_TEXT(PORTALOCK_RELEASE))

// The symbols of std::lock_guard<portalock::mutex> and the like cannot have the version. So each program and shared
// library keeps its own copy of their functions that lock and unlock. libc++ does that by itself. A hidden class
// would do it too, but with gcc it also hides the program's functions that take a lock.
#if defined(__ELF__) && defined(__GLIBCXX__)
#define PORTALOCK_HIDE(symbol) ".weak " symbol "\n.hidden " symbol "\n"
#define PORTALOCK_HIDE_GUARD(guard) \
    PORTALOCK_HIDE(guard "C1ERS1_") PORTALOCK_HIDE(guard "C2ERS1_") \
    PORTALOCK_HIDE(guard "D1Ev") PORTALOCK_HIDE(guard "D2Ev")
#define PORTALOCK_HIDE_TIMED(guard, ratio) \
    PORTALOCK_HIDE(guard "C1IlSt5ratioI" ratio "EEERS1_RKNSt6chrono8durationIT_T0_EE") \
    PORTALOCK_HIDE(guard "C2IlSt5ratioI" ratio "EEERS1_RKNSt6chrono8durationIT_T0_EE") \
    PORTALOCK_HIDE(guard "12try_lock_forIlSt5ratioI" ratio "EEEbRKNSt6chrono8durationIT_T0_EE")
#define PORTALOCK_HIDE_MOVABLE(guard) \
    PORTALOCK_HIDE_GUARD(guard) PORTALOCK_HIDE(guard "aSEOS2_") \
    PORTALOCK_HIDE(guard "C1ERS1_St13try_to_lock_t") PORTALOCK_HIDE(guard "C2ERS1_St13try_to_lock_t") \
    PORTALOCK_HIDE(guard "4lockEv") PORTALOCK_HIDE(guard "8try_lockEv") PORTALOCK_HIDE(guard "6unlockEv") \
    PORTALOCK_HIDE_TIMED(guard, "Ll1ELl1E") PORTALOCK_HIDE_TIMED(guard, "Ll1ELl1000E")
#define PORTALOCK_HIDE_GUARDS(type) \
    PORTALOCK_HIDE_GUARD("_ZNSt10lock_guardI" type "E") PORTALOCK_HIDE_GUARD("_ZNSt11scoped_lockIJ" type "EE") \
    PORTALOCK_HIDE_MOVABLE("_ZNSt11unique_lockI" type "E") PORTALOCK_HIDE_MOVABLE("_ZNSt11shared_lockI" type "E")
__asm__(PORTALOCK_HIDE_GUARDS("N9portalock5mutexE"));
__asm__(PORTALOCK_HIDE_GUARDS("N9portalock9semaphoreE"));
__asm__(PORTALOCK_HIDE_GUARDS("N9portalock8lock_setE"));
#endif
/// @endcond

// Qt and curses define macros with these names. The end of this header restores them.
#pragma push_macro("forever")
#pragma push_macro("slots")
#pragma push_macro("timeout")
#undef forever
#undef slots
#undef timeout

namespace portalock {

#include "errors.hpp"

#include "calls.hpp"

#include "types.hpp"

#include "options.hpp"

#include "threads.hpp"

#include "mutex.hpp"

#include "hold_guard.hpp"

#include "holders.hpp"

#include "events.hpp"

#include "statistics.hpp"

#include "client.hpp"

#include "recipes.hpp"

#include "process.hpp"

} // namespace portalock

#pragma pop_macro("forever")
#pragma pop_macro("slots")
#pragma pop_macro("timeout")

#endif /* C++17 */
#endif /* PORTALOCK_HPP */
