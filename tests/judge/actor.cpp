// Runs the judge's programs with the C++ header. The arguments are the server's URL and the file with the programs.
// tests/programs/judge describes that file, and the history that this prints.
#include <portalock.hpp>

#include <deque>
#include <fstream>
#include <future>
#include <iostream>

using std::chrono::milliseconds;
using namespace std::chrono_literals;

struct step {
    std::string id, object, mode, wait, style, connection, end;
    long pause = 0, time = 0, work = 0;
};

static void record(const step &of, const char *event, const std::string &value = "")
{
    static const auto start = std::chrono::steady_clock::now();
    const long long time = (std::chrono::steady_clock::now() - start) / 1us;
    std::printf("%s %lld %s %s\n", of.id.c_str(), time, event, value.c_str());
}

static std::string status_of(const std::error_code &code)
{
    if (!code)
        return "ok";
    std::string name = std::string(pl_status_name(code.value())).substr(std::size("PL_") - 1);
    for (char &letter : name)
        letter = static_cast<char>(std::tolower(letter));
    return name;
}

// The acquire of one step, and then its hold.
class attempt {
public:
    attempt(const step &own, portalock::lock &lock) : step_(own), lock_(lock) {}

    bool acquire()
    {
        std::stop_source cancel;
        std::jthread timer;
        if (step_.wait == "cancel") {
            timer = std::jthread([&cancel, time = milliseconds(step_.time)](const std::stop_token &done) {
                std::mutex mutex;
                std::unique_lock guard(mutex);
                std::condition_variable_any().wait_for(guard, done, time, [] { return false; });
                cancel.request_stop();
            });
        }
        const auto mode = step_.mode == "write" ? portalock::mode::exclusive : portalock::mode::shared;
        const bool is_endless = step_.wait == "cancel" || step_.wait == "forever";
        const portalock::timeout limit = is_endless ? portalock::forever : milliseconds(step_.time);
        std::error_code code;
        record(step_, "asks");
        if (has_handle())
            guard_ = portalock::hold_guard(lock_, mode, limit, cancel.get_token(), code);
        else
            lock_.acquire(mode, limit, cancel.get_token(), code);
        record(step_, "answer", status_of(code));
        if (!code)
            inspect();
        return !code;
    }

    void cut_connection() const
    {
        record(step_, "cuts");
        while (is_held())
            std::this_thread::sleep_for(2ms);
        record(step_, "cut");
    }

    void work() const
    {
        std::this_thread::sleep_for(milliseconds(step_.work));
        inspect();
        record(step_, "releases");
    }

    void work_and_release()
    {
        work();
        record(step_, "released", release());
        is_released_ = true;
    }

    void use_stale_handle()
    {
        if (!has_handle() || !is_released_)
            return;
        record_token();
        record(step_, "again", release());
    }

private:
    bool has_handle() const { return step_.style == "handle"; }

    bool is_held() const { return has_handle() ? guard_.is_held() : lock_.is_held(); }

    void record_token() const
    {
        std::error_code ignored;
        record(step_, "token", std::to_string(guard_.fencing_token(ignored)));
    }

    void inspect() const
    {
        if (has_handle())
            record_token();
        record(step_, "held", is_held() ? "true" : "false");
    }

    std::string release()
    {
        std::error_code code;
        if (has_handle())
            guard_.release(code);
        else
            lock_.release(code);
        return status_of(code);
    }

    const step &step_;
    portalock::lock &lock_;
    portalock::hold_guard guard_;
    std::atomic<bool> is_released_{false};
};

class program {
public:
    program(const std::string &url, std::istream &text)
    {
        std::string own_url, name;
        long limit = 0, grace = 0;
        bool fails_when_locked = false, shares_connection = false;
        text >> own_url >> name >> limit >> grace >> fails_when_locked >> shares_connection;
        portalock::lock_options options;
        options.session_timeout(60s).grace(milliseconds(grace)).fencing();
        rival_client_ = portalock::client(url);
        rival_ = portalock::lock(rival_client_, name, options);
        client_ = portalock::client(own_url, portalock::client_options().shared_connection(shares_connection));
        options.hold_at_most(milliseconds(limit)).fail_when_locked(fails_when_locked);
        owner_ = std::make_unique<portalock::lock>(client_, name, options);
        owner_->set_nested_read_timeout(std::chrono::seconds(10));
        own_ = owner_.get();
        own_->on_lost([this](const portalock::loss &) { on_lost(); });
    }

    // A callback that is still running uses the threads, and a forgotten guard in them uses the lock.
    ~program()
    {
        if (owner_)
            owner_->on_lost(nullptr);
    }

    void add_thread(const std::string &kind)
    {
        thread &added = threads_.emplace_back();
        if (kind == "callback")
            callback_ = &added;
    }

    void add_step(std::istream &text)
    {
        step &one = threads_.back().steps.emplace_back();
        text >> one.id >> one.pause >> one.object >> one.mode >> one.wait >> one.time >> one.style;
        text >> one.connection >> one.work >> one.end;
    }

    void run()
    {
        std::vector<std::jthread> running;
        for (std::size_t i = 0; i + 1 < threads_.size(); i++)
            if (&threads_[i] != callback_)
                running.emplace_back([this, i] { play(threads_[i]); });
        running.clear();
        if (callback_ != nullptr)
            callback_ended_.get_future().wait();
        play(threads_.back());
    }

private:
    struct thread {
        std::vector<step> steps;
        // They outlive the thread, so that a guard that it forgets does not release.
        std::deque<attempt> attempts;
    };

    void on_lost()
    {
        record(threads_.front().steps.front(), "lost");
        if (losses_++ > 0)
            return;
        callback_began_.set_value();
        if (callback_ != nullptr)
            play(*callback_);
        callback_ended_.set_value();
    }

    void work_and_close(const step &one, const attempt &held)
    {
        if (one.connection == "cut")
            callback_began_.get_future().wait();
        held.work();
        owner_.reset();
        record(one, "released", "ok");
    }

    void play(thread &own)
    {
        std::vector<std::jthread> workers;
        attempt *previous = nullptr, *outer = nullptr;
        for (const step &one : own.steps) {
            std::this_thread::sleep_for(milliseconds(one.pause));
            attempt &next = own.attempts.emplace_back(one, one.object == "own" ? *own_ : rival_);
            if (!next.acquire())
                continue;
            if (previous != nullptr)
                previous->use_stale_handle();
            previous = &next;
            if (one.connection == "cut")
                next.cut_connection();
            if (one.end == "hand")
                workers.emplace_back([&next] { next.work_and_release(); });
            else if (one.end == "release")
                next.work_and_release();
            else if (one.end == "nest")
                outer = &next;
            else if (one.end == "close")
                work_and_close(one, next);
        }
        if (outer != nullptr)
            outer->work_and_release();
    }

    portalock::client client_, rival_client_;
    std::unique_ptr<portalock::lock> owner_;
    // The callback may use the lock during its destruction, when `owner_` is already empty.
    portalock::lock *own_ = nullptr;
    portalock::lock rival_;
    std::deque<thread> threads_;
    thread *callback_ = nullptr;
    int losses_ = 0;
    std::promise<void> callback_began_, callback_ended_;
};

int main(int argc, char **argv)
{
    if (argc != 3)
        return 64;
    std::setvbuf(stdout, nullptr, _IOLBF, BUFSIZ);
    std::ifstream text(argv[2]);
    std::deque<program> programs;
    for (std::string word; text >> word;) {
        if (word == "program")
            programs.emplace_back(argv[1], text);
        else if (word == "step")
            programs.back().add_step(text);
        else
            programs.back().add_thread(word);
    }
    std::vector<std::jthread> running;
    running.reserve(programs.size());
    for (program &one : programs)
        running.emplace_back([&one] { one.run(); });
    running.clear();
    std::puts("done");
    std::cin.get();
}
