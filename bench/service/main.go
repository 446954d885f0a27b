// A service that takes a free lock for each request: service KIND URL REQUESTS TIME. It says "ready" after a warm-up,
// waits for a line, works for TIME, and prints how many locks it has taken. It ends after another line.
//
// With the further argument "arriving", REQUESTS is their rate, and each works for 10 ms under its lock. The service then
// answers each line with the number of locks that it takes in the following TIME.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"math/rand"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gomodule/redigo/redis"
	portalock "github.com/portalock/portalock/bindings/go"
)

// locker takes the lock with this name, and releases it.
type locker func(name string) error

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func ours(url string, timeout, hold time.Duration, options ...portalock.ClientOption) locker {
	client, err := portalock.NewClient(url, options...)
	must(err)
	work := func(context.Context) error {
		time.Sleep(hold)
		return nil
	}
	return func(name string) error {
		return client.WithLock(context.Background(), name, work, portalock.WithTimeout(timeout))
	}
}

// key is a lock on a key that expires, over a pool of 20 connections.
func key(url string) locker {
	dial := func() (redis.Conn, error) { return redis.DialURL(url) }
	pool := &redis.Pool{MaxIdle: 20, MaxActive: 20, Wait: true, Dial: dial}
	unlock := redis.NewScript(1, `if redis.call('GET', KEYS[1]) == ARGV[1] then redis.call('DEL', KEYS[1]) end`)
	return func(name string) error {
		token := rand.Int63()
		connection := pool.Get()
		_, err := redis.String(connection.Do("SET", name, token, "NX", "PX", 10_000))
		connection.Close()
		if err != nil {
			return err
		}
		connection = pool.Get()
		defer connection.Close()
		_, err = unlock.Do(connection, name, token)
		return err
	}
}

// serve keeps this many requests under way, and returns how many have ended.
func serve(lock locker, requests int, span time.Duration) int64 {
	var count atomic.Int64
	var all sync.WaitGroup
	end := time.Now().Add(span)
	for i := 0; i < requests; i++ {
		all.Add(1)
		go func() {
			defer all.Done()
			for goesOn := true; goesOn; goesOn = time.Now().Before(end) {
				must(lock("order:" + strconv.FormatInt(count.Add(1), 10)))
			}
		}()
	}
	all.Wait()
	return count.Load()
}

// arrive starts requests at random times, whatever becomes of the earlier ones, and counts those that succeed.
func arrive(lock locker, rate int, done *atomic.Int64) {
	for number, next := 0, time.Now(); ; number++ {
		next = next.Add(time.Duration(rand.ExpFloat64() / float64(rate) * float64(time.Second)))
		time.Sleep(time.Until(next))
		go func(name string) {
			if lock(name) == nil {
				done.Add(1)
			}
		}("order:" + strconv.Itoa(number))
	}
}

func countArrivals(lock locker, rate int, span time.Duration) {
	var done atomic.Int64
	go arrive(lock, rate, &done)
	time.Sleep(3 * span)
	fmt.Println("ready")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		done.Store(0)
		time.Sleep(span)
		fmt.Println(done.Load())
	}
}

func main() {
	url := os.Args[2]
	requests, err := strconv.Atoi(os.Args[3])
	must(err)
	span, err := time.ParseDuration(os.Args[4])
	must(err)
	timeout, hold, isArriving := time.Minute, time.Duration(0), len(os.Args) > 5
	if isArriving {
		timeout, hold = 2*time.Second, 10*time.Millisecond
	}
	var lock locker
	switch os.Args[1] {
	case "key":
		lock = key(url)
	case "shared":
		lock = ours(url, timeout, hold, portalock.WithSharedConnection())
	default:
		lock = ours(url, timeout, hold)
	}
	if isArriving {
		countArrivals(lock, requests, span)
		return
	}
	serve(lock, requests, span/4)
	fmt.Println("ready")
	var line string
	_, _ = fmt.Scanln(&line)
	fmt.Println(serve(lock, requests, span))
	_, _ = fmt.Scanln(&line)
}
