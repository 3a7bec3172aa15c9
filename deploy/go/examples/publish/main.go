// Stores one order, once, however often it runs with the same app.key.
//
//	publish URI ID TEXT
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"twofold.invalid/twofold"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: publish URI ID TEXT")
	}
	if err := publish(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		log.Fatal(err)
	}
}

func publish(uri, id, text string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	relay, err := twofold.Connect(ctx, uri, twofold.Identity("app.key"))
	if err != nil {
		return err
	}
	defer relay.Close()
	ack, err := relay.Publish(ctx, "orders", []byte(text), twofold.ID(id))
	if err != nil {
		return err
	}
	fmt.Println("stored", id, "as message", ack.Seq)
	return nil
}
