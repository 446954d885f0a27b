// One of many processes leads. When it steps down or dies, the next one takes over.
//
//   leader URL NAME ROUNDS MILLISECONDS
//
// Campaigns, leads for MILLISECONDS, and steps down. Does this ROUNDS times. After a lost term the campaign goes on.
//
// A leader that is cut off from the server learns of it after the session timeout. The next one starts no sooner than
// the grace after that, so the work has to stop within the grace (500 ms by default).
#include <condition_variable>
#include <iostream>
#include <mutex>
#include <portalock.hpp>
#include <queue>
#include <stdexcept>
#include <string>
#include <unistd.h>

static void say(const std::string &what)
{
    std::cout << "leader " << getpid() << ' ' << what << std::endl;
}

// What the thread of the election has told the program.
class office {
public:
    // Start and stop the work of the leader here. A worker inherits a signal mask that blocks SIGTERM: see
    // examples/c/leader.c. Do not print during a term: a blocked print would hold back the loss.
    void tell(const portalock::term &term)
    {
        if (term.type == portalock::term_type::resigned)
            say("steps down");
        const std::lock_guard guard(mutex_);
        news_.emplace(term.type, term.message);
        changed_.notify_all();
    }

    // Returns when a term has lasted for this time.
    void serve(std::chrono::milliseconds span)
    {
        const auto has_news = [this] { return !news_.empty(); };
        for (bool leads = false;;) {
            std::unique_lock guard(mutex_);
            if (leads && !changed_.wait_for(guard, span, has_news))
                return;
            changed_.wait(guard, has_news);
            const auto [type, message] = std::move(news_.front());
            news_.pop();
            guard.unlock();

            if (type == portalock::term_type::failed)
                throw std::runtime_error(message);
            leads = type == portalock::term_type::began;
            say(leads ? "leads" : "lost it: " + message);
        }
    }

private:
    std::mutex mutex_;
    std::condition_variable changed_;
    std::queue<std::pair<portalock::term_type, std::string>> news_;
};

static void campaign(const portalock::client &client, const std::string &name, std::chrono::milliseconds span)
{
    office own;
    // Its destructor resigns.
    const portalock::election election(client, name, {}, [&own](const portalock::term &term) { own.tell(term); });
    own.serve(span);
}

int main(int argc, char **argv)
{
    if (argc != 5) {
        std::cerr << "usage: leader URL NAME ROUNDS MILLISECONDS\n";
        return 2;
    }
    int status = 0;
    try {
        // A campaign outlasts an outage of the server, so only the log shows it.
        portalock::set_log_handler_queued(portalock::log_level::warn, [](portalock::log_level, std::string_view line) {
            std::cerr << "leader " << getpid() << ": " << line << '\n';
        });
        const portalock::client client(argv[1]);
        for (long rounds = std::stol(argv[3]); rounds > 0; rounds--)
            campaign(client, argv[2], std::chrono::milliseconds(std::stol(argv[4])));
    } catch (const std::exception &error) {
        std::cerr << "leader " << getpid() << ": " << error.what() << '\n';
        status = 1;
    }
    portalock::log_flush(std::chrono::seconds(1));
    return status;
}
