// One of several processes leads. When it steps down or dies, the next one takes over.
//
//	leader URL NAME ROUNDS MILLISECONDS
//
// Campaigns, leads for MILLISECONDS, and steps down. Does this ROUNDS times. After a lost term the campaign goes on.
//
// A leader that is cut off from the server learns of it after the session timeout. The next one starts no sooner than
// the grace after that, so the work has to stop within the grace (500 ms by default).
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"time"

	portalock "github.com/portalock/portalock/bindings/go"
)

// lead is the work of the leader. To return during the term is to step down.
func lead(term context.Context, span time.Duration) error {
	fmt.Println("leader", os.Getpid(), "leads")
	select {
	case <-time.After(span):
		fmt.Println("leader", os.Getpid(), "steps down")
	case <-term.Done():
		fmt.Println("leader", os.Getpid(), "lost it:", portalock.Cause(term))
	}
	return nil
}

func campaign(url, name string, rounds int, span time.Duration) error {
	client, err := portalock.NewClient(url)
	if err != nil {
		return err
	}
	defer client.Close()
	office, err := client.NewMutex(name)
	if err != nil {
		return err
	}
	defer office.Close()
	for ; rounds > 0 && err == nil; rounds-- {
		err = office.Campaign(context.Background(), func(term context.Context) error { return lead(term, span) })
	}
	return err
}

func main() {
	if len(os.Args) != 5 {
		fmt.Fprintln(os.Stderr, "usage: leader URL NAME ROUNDS MILLISECONDS")
		os.Exit(2)
	}
	rounds, err := strconv.Atoi(os.Args[3])
	span, wrong := strconv.Atoi(os.Args[4])
	if err != nil || wrong != nil {
		fmt.Fprintln(os.Stderr, "leader: ROUNDS and MILLISECONDS are numbers")
		os.Exit(2)
	}
	if err := campaign(os.Args[1], os.Args[2], rounds, time.Duration(span)*time.Millisecond); err != nil {
		fmt.Fprintln(os.Stderr, "leader:", err)
		os.Exit(1)
	}
}
