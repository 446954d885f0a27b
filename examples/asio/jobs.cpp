// Coroutines that take turns at a lock, on one thread of asio. Needs C++20.
//
//   jobs URL NAME JOBS MILLISECONDS
//
// Each job awaits the lock, and works for MILLISECONDS. A loss of the lock cancels its work. SIGTERM and
// SIGINT cancel all jobs, and so does an error, such as a wrong password.

// asio 1.22 forgets <utility>, and does not find the coroutines of clang.
#include <utility>
#if defined(__clang__) && !defined(ASIO_HAS_CO_AWAIT)
#define ASIO_HAS_CO_AWAIT 1
#define ASIO_HAS_STD_COROUTINE 1
#endif

#include <asio/awaitable.hpp>
#include <asio/bind_cancellation_slot.hpp>
#include <asio/cancellation_signal.hpp>
#include <asio/co_spawn.hpp>
#include <asio/io_context.hpp>
#include <asio/post.hpp>
#include <asio/redirect_error.hpp>
#include <asio/signal_set.hpp>
#include <asio/steady_timer.hpp>
#include <asio/use_awaitable.hpp>
#include <csignal>
#include <iostream>
#include <memory>
#include <portalock.hpp>
#include <string>
#include <vector>

// Acquires a lock as an operation of asio. No thread waits for it. It can be cancelled, but may get the lock first.
// It fails with an exception, because asio need not take a std::error_code for an error, and Boost.Asio never does.
// Cancel it before the loop stops, and let the loop run until it has ended: its callback keeps the loop's executor.
template <class Token> auto async_acquire(portalock::lock &lock, portalock::timeout limit, Token &&token)
{
    const auto start = [&lock, limit](auto handler) {
        // While this executor exists, io_context::run() does not return.
        auto executor =
            asio::prefer(asio::get_associated_executor(handler), asio::execution::outstanding_work.tracked);
        if (auto slot = asio::get_associated_cancellation_slot(handler); slot.is_connected())
            slot.assign([&lock](asio::cancellation_type) { lock.cancel(); });
        // The library calls this on a thread of its own.
        auto done = [executor, handler = std::move(handler)](std::error_code code, std::string_view message) mutable {
            asio::post(executor, [code, text = std::string(message), handler = std::move(handler)]() mutable {
                asio::get_associated_cancellation_slot(handler).clear();
                handler(code ? std::make_exception_ptr(std::system_error(code, text)) : nullptr);
            });
        };
        lock.acquire_start(portalock::mode::exclusive, limit, std::move(done));
    };
    return asio::async_initiate<Token, void(std::exception_ptr)>(start, token);
}

static asio::awaitable<void> job(portalock::lock lock, long number, std::chrono::milliseconds span)
{
    const auto executor = co_await asio::this_coro::executor;
    // The timer stands for the work. The news of a loss can arrive after the end of this coroutine.
    const auto work = std::make_shared<asio::steady_timer>(executor, std::chrono::steady_clock::time_point::max());
    lock.on_lost([executor, work](const portalock::loss &) { asio::post(executor, [work] { work->cancel(); }); });

    co_await async_acquire(lock, portalock::forever, asio::use_awaitable);
    asio::error_code interrupted = asio::error::operation_aborted;
    if (lock.is_held()) {
        std::cout << "job " << number << " holds" << std::endl;
        work->expires_after(span);
        co_await work->async_wait(asio::redirect_error(asio::use_awaitable, interrupted));
    }
    // release() would block the loop while the server stalls. After an exception the destructor releases, without a wait too.
    std::error_code loss;
    lock.release_nowait(loss);
    std::cout << "job " << number << (loss ? " LOST the lock" : interrupted ? " is cancelled" : " is done") << std::endl;
}

// Returns when all jobs have ended. Throws the first error, unless a signal came before it.
static void run(const portalock::client &client, const std::string &name, long count, std::chrono::milliseconds span)
{
    struct control {
        asio::cancellation_signal cancel;
        bool has_ended = false;
    };
    std::vector<control> controls(count);
    asio::io_context loop;
    asio::signal_set signals(loop, SIGTERM, SIGINT);
    bool stopping = false;
    std::exception_ptr first_failure;
    long running = 0;

    for (control &own : controls) {
        const auto ended = [&](const std::exception_ptr &failure) {
            own.has_ended = true;
            if (!stopping && !first_failure)
                first_failure = failure;
            if (--running == 0 || failure)
                signals.cancel();
        };
        asio::co_spawn(loop, job(portalock::lock(client, name), ++running, span),
            asio::bind_cancellation_slot(own.cancel.slot(), ended));
    }
    if (running == 0)
        return;
    // This runs after a signal, and also after signals.cancel().
    signals.async_wait([&](const asio::error_code &, int) {
        stopping = true;
        for (control &own : controls)
            if (!own.has_ended)
                own.cancel.emit(asio::cancellation_type::terminal);
    });
    loop.run();
    if (first_failure)
        std::rethrow_exception(first_failure);
}

int main(int argc, char **argv)
{
    if (argc != 5) {
        std::cerr << "usage: jobs URL NAME JOBS MILLISECONDS\n";
        return 2;
    }
    try {
        const portalock::client client(argv[1]);
        // The jobs outlast an outage of the server, so a wrong URL would otherwise go unnoticed.
        client.ping(std::chrono::seconds(5));
        run(client, argv[2], std::stol(argv[3]), std::chrono::milliseconds(std::stol(argv[4])));
    } catch (const std::exception &error) {
        std::cerr << "jobs: " << error.what() << '\n';
        return 1;
    }
}
