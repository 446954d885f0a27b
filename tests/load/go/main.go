// service URL RATE plain|reconnect: starts RATE requests a second. Each takes a free lock before its context ends, and
// every tenth asks for the holders first. For each line of its input, it prints how many requests have begun, have
// succeeded and have failed.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	portalock "github.com/portalock/portalock/bindings/go"
)

func request(client *portalock.Client, number int64, options []portalock.MutexOption) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	name := fmt.Sprint("go:", number)
	if number%10 == 0 {
		if _, err := client.Holders(ctx, name); err != nil {
			return err
		}
	}
	return client.WithLock(ctx, name, func(context.Context) error { return nil }, options...)
}

func main() {
	client, err := portalock.NewClient(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	rate, err := strconv.Atoi(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	var options []portalock.MutexOption
	if os.Args[3] == "reconnect" {
		options = append(options, portalock.WithReconnect(), portalock.WithSessionTimeout(time.Second))
	}
	var begun, done, failed atomic.Int64
	go func() {
		for range time.Tick(time.Second / time.Duration(rate)) {
			go func() {
				if request(client, begun.Add(1), options) == nil {
					done.Add(1)
				} else {
					failed.Add(1)
				}
			}()
		}
	}()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fmt.Println(begun.Load(), done.Load(), failed.Load())
	}
}
