// With INNER this is a shared library, and without it the program that gets its errors. Both hide their symbols.
#include "check.hpp"

[[gnu::visibility("default")]] void fail();
[[gnu::visibility("default")]] std::error_code lost();

#ifdef INNER
void fail() { portalock::lock().release(); }
std::error_code lost() { return portalock::errc::lost; }
#else
int main()
{
    THROWS(invalid, fail());
    CHECK(lost() == portalock::errc::lost);
    CHECK(portalock::retryable(lost()));
    CHECK(!portalock::retryable(portalock::errc::auth));
    CHECK(!portalock::retryable({PL_LOST, std::generic_category()}));
}
#endif
