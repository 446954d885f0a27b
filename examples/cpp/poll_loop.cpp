// A daemon with one thread and one poll loop. It works on many shards, and each shard has a lock. If two of these
// daemons run, the second takes over when the first ends or dies.
//
//   poll_loop URL PREFIX [COUNT]
//
// The locks are PREFIX-0, PREFIX-1 and so on, 100 by default. SIGTERM and SIGINT end the program.
#include <cerrno>
#include <csignal>
#include <cstring>
#include <fcntl.h>
#include <iostream>
#include <poll.h>
#include <portalock.hpp>
#include <unistd.h>
#include <vector>

struct shard {
    portalock::lock lock;
    bool owned = false;
};

// Starts to wait for a shard's lock, without a limit. An event reports the grant.
static void want(shard &one)
{
    one.owned = false;
    one.lock.acquire_start(portalock::mode::exclusive, portalock::forever);
}

static void handle(const portalock::event &event)
{
    auto *one = static_cast<shard *>(event.data());
    switch (event.type()) {
    case portalock::event_type::acquired:
        if (!event.code())
            one->owned = true;
        else if (portalock::retryable(event.code()))
            want(*one);
        else // A wrong password, for example, would fail again at once, and for ever.
            throw std::system_error(event.code(), std::string(event.message()));
        break;
    case portalock::event_type::lost:
        want(*one);
        std::cout << event.name() << " is lost: " << event.message() << std::endl;
        break;
    case portalock::event_type::trouble:
        std::cout << event.name() << ": " << event.message() << "; still trying" << std::endl;
        break;
    default:
        break;
    }
}

static std::size_t owned(const std::vector<shard> &shards)
{
    std::size_t count = 0;
    for (const shard &one : shards)
        count += one.owned;
    return count;
}

static int signal_pipe[2];

static void on_signal(int number)
{
    const int saved = errno;
    (void)!write(signal_pipe[1], &number, sizeof number);
    errno = saved;
}

// Returns a descriptor that becomes readable when the program should end.
static int end_signals()
{
    int ends[2];
    if (pipe(ends) != 0)
        throw std::system_error(errno, std::generic_category(), "cannot create a pipe");
    for (int i = 0; i < 2; i++) { // An end must not take the number of a closed standard stream.
        signal_pipe[i] = fcntl(ends[i], F_DUPFD_CLOEXEC, 3);
        if (signal_pipe[i] < 0)
            throw std::system_error(errno, std::generic_category(), "cannot move a pipe");
        close(ends[i]);
    }
    sigset_t signals;
    sigemptyset(&signals);
    for (const int number : {SIGTERM, SIGINT}) {
        std::signal(number, on_signal);
        sigaddset(&signals, number);
    }
    sigprocmask(SIG_UNBLOCK, &signals, nullptr);
    return signal_pipe[0];
}

static void run(const std::string &url, const std::string &prefix, std::size_t count)
{
    const portalock::client client(url);
    pollfd sources[] = {{client.event_fd(), POLLIN, 0}, {end_signals(), POLLIN, 0}};
    std::vector<shard> shards(count);
    for (std::size_t i = 0; i < count; i++) {
        shards[i].lock = portalock::lock(client, prefix + "-" + std::to_string(i));
        shards[i].lock.data(&shards[i]);
        want(shards[i]);
    }
    while (poll(sources, 2, -1) < 0 || !sources[1].revents) {
        bool changed = false;
        while (const portalock::event event = client.next_event(std::chrono::seconds(0))) {
            const std::size_t before = owned(shards);
            handle(event);
            changed |= owned(shards) != before;
        }
        if (changed)
            std::cout << getpid() << " owns " << owned(shards) << " of " << count << " shards" << std::endl;
    }
}

int main(int argc, char **argv)
{
    if (argc < 3 || argc > 4) {
        std::cerr << "usage: poll_loop URL PREFIX [COUNT]\n";
        return 2;
    }
    try {
        run(argv[1], argv[2], argc > 3 ? std::stoul(argv[3]) : 100);
    } catch (const std::exception &error) {
        std::cerr << "poll_loop " << getpid() << ": " << error.what() << '\n';
        return 1;
    }
}
