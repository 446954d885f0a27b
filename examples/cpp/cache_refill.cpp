// Many processes read a cache. When it is stale, one of them refills it, and the others wait.
//
//   cache_refill URL NAME FILE
//
// FILE is the cache: one line. It is stale if the file does not exist. Readers share the lock, and the one that
// refills the cache holds it exclusively.
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <fstream>
#include <iostream>
#include <optional>
#include <portalock.hpp>
#include <string>
#include <unistd.h>

static std::optional<std::string> cached(const std::string &path)
{
    std::ifstream file(path);
    std::string value;
    return std::getline(file, value) ? std::optional(value) : std::nullopt;
}

static bool reads(portalock::lock &lock, const std::string &path)
{
    const portalock::hold_guard together(lock, portalock::mode::shared);
    const auto value = cached(path);
    if (value)
        std::cout << getpid() << " reads " << *value << std::endl;
    return value.has_value();
}

// Writes another file and renames it, so that no reader sees half a value.
static void refill(const std::string &path)
{
    const std::string fresh = path + ".new";
    std::ofstream(fresh) << getpid() << '\n';
    if (std::rename(fresh.c_str(), path.c_str()) != 0)
        throw std::system_error(errno, std::generic_category(), path);
    std::cout << getpid() << " refills" << std::endl;
}

// Returns whether this process has refilled the cache. Another one may have done it during the wait.
static bool refills(portalock::lock &lock, const std::string &path)
{
    const portalock::hold_guard alone(lock);
    if (cached(path))
        return false;
    refill(path);
    return true;
}

int main(int argc, char **argv)
{
    if (argc != 4) {
        std::cerr << "usage: cache_refill URL NAME FILE\n";
        return 2;
    }
    try {
        const portalock::client client(argv[1]);
        // Longer than a refill. std::lock_guard would ignore this timeout, and wait silently while the server is down.
        portalock::lock lock(client, argv[2], portalock::lock_options().timeout(std::chrono::seconds(10)));
        while (!reads(lock, argv[3]) && !refills(lock, argv[3])) {
        }
    } catch (const std::exception &error) {
        std::cerr << "cache_refill " << getpid() << ": " << error.what() << '\n';
        return 1;
    }
}
