// Pairs in Go, each after a PING: Go WHO WORK URL NAME COUNT HOLD_US, as bench/src/work.rs does them.
// With "flood PLAN", it overloads a lock instead.
package main

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	portalock "github.com/portalock/portalock/bindings/go"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	if os.Args[1] == "flood" {
		flood(os.Args[2])
		return
	}
	client, err := portalock.NewClient(os.Args[3])
	must(err)
	mutex, err := client.NewMutex(os.Args[4])
	must(err)
	count, err := strconv.Atoi(os.Args[5])
	must(err)
	server, err := net.Dial("tcp", strings.TrimPrefix(os.Args[3], "redis://"))
	must(err)
	ping := func() {
		_, err := server.Write([]byte("PING\r\n"))
		must(err)
		_, err = io.ReadFull(server, make([]byte, len("+PONG\r\n")))
		must(err)
	}
	reusesMutex := os.Args[1] == "Go"
	one := func() [2]int64 {
		ping()
		begin := time.Now()
		var acquired time.Duration
		if reusesMutex {
			must(mutex.Lock(context.Background()))
			acquired = time.Since(begin)
			must(mutex.Unlock())
		} else {
			must(client.WithLock(context.Background(), os.Args[4], func(context.Context) error {
				acquired = time.Since(begin)
				return nil
			}))
		}
		return [2]int64{int64(acquired), int64(time.Since(begin))}
	}
	for i := 0; i < 20; i++ {
		one()
	}
	spans := make([][2]int64, count)
	for i := range spans {
		spans[i] = one()
	}
	must(json.NewEncoder(os.Stdout).Encode(spans))
}
