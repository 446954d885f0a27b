// Coroutines that take turns at a lock, on one thread of asio. Needs C++20.
//
//   jobs URL NAME JOBS MILLISECONDS
//
// Each job awaits the lock, and works for MILLISECONDS. A loss of the lock cancels its work.

// asio 1.22 forgets <utility>, and does not find the coroutines of clang.
#include <utility>
#if defined(__clang__) && !defined(ASIO_HAS_CO_AWAIT)
#define ASIO_HAS_CO_AWAIT 1
#define ASIO_HAS_STD_COROUTINE 1
#endif

#include <asio/awaitable.hpp>
#include <asio/co_spawn.hpp>
#include <asio/io_context.hpp>
#include <asio/post.hpp>
#include <asio/redirect_error.hpp>
#include <asio/steady_timer.hpp>
#include <asio/use_awaitable.hpp>
#include <iostream>
#include <memory>
#include <portalock.hpp>
#include <string>

// Acquires a lock as an operation of asio. No thread waits for it.
template <class Token> auto async_acquire(portalock::lock &lock, portalock::timeout limit, Token &&token)
{
    const auto start = [&lock, limit](auto handler) {
        // While this executor exists, io_context::run() does not return.
        auto executor =
            asio::prefer(asio::get_associated_executor(handler), asio::execution::outstanding_work.tracked);
        // The library calls this on a thread of its own.
        auto done = [executor, handler = std::move(handler)](std::error_code code, std::string_view) mutable {
            asio::post(executor, [code, handler = std::move(handler)]() mutable { handler(code); });
        };
        lock.acquire_start(portalock::mode::exclusive, limit, std::move(done));
    };
    return asio::async_initiate<Token, void(std::error_code)>(start, token);
}

static asio::awaitable<void> job(portalock::lock lock, long number, std::chrono::milliseconds span)
{
    const auto executor = co_await asio::this_coro::executor;
    // The timer stands for the work. The news of a loss can arrive after the end of this coroutine.
    const auto work = std::make_shared<asio::steady_timer>(executor, std::chrono::steady_clock::time_point::max());
    lock.on_lost([executor, work](const portalock::loss &) { asio::post(executor, [work] { work->cancel(); }); });

    co_await async_acquire(lock, portalock::forever, asio::use_awaitable);
    std::error_code error;
    if (lock.is_held()) {
        std::cout << "job " << number << " holds" << std::endl;
        work->expires_after(span);
        co_await work->async_wait(asio::redirect_error(asio::use_awaitable, error));
    }
    // This blocks only if the server was silent for long. It reports a loss.
    lock.release(error);
    std::cout << "job " << number << (error ? " LOST the lock" : " is done") << std::endl;
}

static void rethrow(const std::exception_ptr &failure)
{
    if (failure)
        std::rethrow_exception(failure);
}

int main(int argc, char **argv)
{
    if (argc != 5) {
        std::cerr << "usage: jobs URL NAME JOBS MILLISECONDS\n";
        return 2;
    }
    try {
        const portalock::client client(argv[1]);
        asio::io_context loop;
        const std::chrono::milliseconds span(std::stol(argv[4]));
        for (long number = 1; number <= std::stol(argv[3]); number++)
            asio::co_spawn(loop, job(portalock::lock(client, argv[2]), number, span), rethrow);
        loop.run();
    } catch (const std::exception &error) {
        std::cerr << "jobs: " << error.what() << '\n';
        return 1;
    }
}
