// Prints each order until Ctrl-C. The next run with the same app.key continues there.
//
//	consume URI
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"twofold.invalid/twofold"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: consume URI")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	relay, err := twofold.Connect(ctx, os.Args[1], twofold.Identity("app.key"), twofold.NoWait())
	if err != nil {
		log.Fatal(err)
	}
	err = consume(ctx, relay)
	if err := relay.Close(); err != nil { // stores the position
		log.Fatal(err)
	}
	if !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func consume(ctx context.Context, relay *twofold.Relay) error {
	orders, err := relay.Subscribe(ctx, "orders", twofold.Durable("shipping"))
	if err != nil {
		return err
	}
	for {
		m, err := orders.Next(ctx)
		if err != nil {
			return err
		}
		// Your work goes here. If it fails, the next run gets this message again.
		if _, err := fmt.Printf("%s %q\n", m.Fingerprint, m.Body); err != nil {
			return err
		}
		m.Done()
	}
}
