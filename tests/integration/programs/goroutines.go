// test_languages.py builds this file into the Go example. With the argument "goroutines", it
// uses Relay concurrently under frequent signals, in place of the example's main.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"time"
)

func signalAllThreads() {
	for range time.Tick(5 * time.Millisecond) {
		threads, _ := os.ReadDir("/proc/self/task")
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			syscall.Tgkill(os.Getpid(), id, syscall.SIGCHLD)
		}
		runtime.GC() // moves goroutines between threads
	}
}

func expect(err error, code string) {
	var failure *Error
	if err == nil && code == "" {
		return
	}
	if !errors.As(err, &failure) || failure.Code != code {
		log.Fatalf("expected %q, got %#v", code, err)
	}
}

func publishConcurrently(uri string) {
	var relays [2]*Relay
	for i := range relays {
		relay, err := Connect(uri)
		expect(err, "")
		relays[i] = relay
	}
	ctx := context.Background()
	var workers sync.WaitGroup
	for worker := 0; worker < 4; worker++ {
		workers.Add(1)
		go func(worker int, relay *Relay) {
			defer workers.Done()
			for n := 0; n < 5; n++ {
				id := fmt.Sprintf("%d-%d", worker, n)
				expect(relay.Publish(ctx, "orders", id, []byte(id)), "")
				expect(relay.Publish(ctx, "orders", id, nil), "client_id_conflict")
				expect(relay.Publish(ctx, "orders\x00", id, nil), "usage")
			}
		}(worker, relays[worker%len(relays)])
	}
	workers.Wait()

	expect(relays[0].Subscribe("quiet", "test"), "")
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	if _, err := relays[0].Next(short); !errors.Is(err, context.DeadlineExceeded) {
		log.Fatalf("expected the deadline, got %#v", err)
	}
	expect(relays[0].Close(), "client_id_conflict")
	expect(relays[0].Confirm(), "usage")
}

func init() {
	if len(os.Args) == 3 && os.Args[1] == "goroutines" {
		go signalAllThreads()
		publishConcurrently(os.Args[2])
		os.Exit(0)
	}
}
