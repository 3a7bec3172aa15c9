// This program publishes and consumes through the C library.
// For a new program, use the module in deploy/go, which has many publishes in flight, options and calls.
//
//	go build -o orders twofold.go
//	./orders publish URI CHANNEL   # sends each line of stdin; its first word is its id
//	./orders consume URI CHANNEL   # prints each message, and continues there in the next run
package main

// #cgo pkg-config: twofold
// #include <stdlib.h>
// #include <twofold.h>
import "C"

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"
	"unsafe"
)

const (
	pollMillis     = 200         // how soon a wait notices that its context has ended
	closeMillis    = 5000        // for the last confirmation, without holding up a shutdown
	publishTimeout = time.Minute // outlasts a restart of the relay
	maxLine        = 1 << 20     // no message is larger
)

// Error is a failure of the library. Code is stable, such as "forbidden".
type Error struct {
	Code, Text string
	result     C.tf_err
}

func (e *Error) Error() string { return e.Text }

// Message is a received message. One that is delivered again has the same Fingerprint.
type Message struct {
	Channel, Fingerprint string
	Body                 []byte
}

// Relay is a connection that reconnects by itself. Goroutines may share it, but each method
// waits for the previous one to return, so give a consumer a Relay of its own.
type Relay struct {
	mu     sync.Mutex
	client *C.tf_relay
}

// Connect takes a URI, a remote's name or "local". It does not wait for the relay.
func Connect(uri string) (*Relay, error) {
	args := cStrings(uri)
	defer free(args)
	var client *C.tf_relay
	if err := call(func() C.tf_err { return C.tf_relay_connect(&client, args[0], nil, 0) }); err != nil {
		return nil, err
	}
	return &Relay{client: client}, nil
}

// Publish returns when the relay has stored the message. If ctx ends first, the message may
// still be stored, or a later call may report its refusal. A retry with the same id is safe.
func (r *Relay) Publish(ctx context.Context, channel, id string, body []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	args, options, data := cStrings(channel), cStrings("id", id), C.CBytes(body)
	defer free(args)
	defer free(options)
	defer C.free(data)
	// Queue first and then wait, so that an interrupted wait does not send the message again.
	err := call(func() C.tf_err {
		return C.tf_relay_publish(r.client, args[0], data, C.size_t(len(body)), &options[0], 0)
	})
	if err != nil {
		return err
	}
	return wait(ctx, func() C.tf_err { return C.tf_relay_flush(r.client, pollMillis) })
}

// Subscribe continues after the last message that was confirmed under the name durable.
// Next reports a refusal.
func (r *Relay) Subscribe(channel, durable string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	args := cStrings(channel)
	defer free(args)
	options := cStrings("durable", durable, "start", "first", "wait_for_channel", "yes")
	defer free(options)
	return call(func() C.tf_err { return C.tf_relay_subscribe(r.client, args[0], &options[0], 0) })
}

// Next waits for a message. It logs those that have expired or were deleted unread.
func (r *Relay) Next(ctx context.Context) (Message, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for {
		var event *C.tf_event
		err := wait(ctx, func() C.tf_err { return C.tf_relay_next(r.client, &event, pollMillis) })
		if hasResult(err, C.TF_ERR_GAP) {
			log.Print(err)
			continue
		}
		if err != nil {
			return Message{}, err
		}
		return Message{
			Channel:     string(field(event, "channel")),
			Fingerprint: string(field(event, "fingerprint")),
			Body:        field(event, "body"),
		}, nil
	}
}

// Confirm marks every message that Next has returned as done. It does not wait; Close does.
func (r *Relay) Confirm() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return call(func() C.tf_err { return C.tf_relay_confirm(r.client, 0) })
}

// Close sends what is queued, and always frees the connection. It fails if that takes too long,
// or if the relay has refused any message, even one that Publish has reported.
func (r *Relay) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	client := r.client
	r.client = nil
	return call(func() C.tf_err { return C.tf_relay_close(client, closeMillis) })
}

// call keeps the goroutine on its thread, because an error's details belong to the thread.
func call(function func() C.tf_err) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if result := function(); result != C.TF_OK {
		return &Error{C.GoString(C.tf_error_code()), C.GoString(C.tf_error_text()), result}
	}
	return nil
}

// wait repeats a call until it has an outcome or ctx ends. Go handles every signal, so even
// the exit of a child process can interrupt a call, with TF_ERR_AGAIN.
func wait(ctx context.Context, function func() C.tf_err) error {
	for ctx.Err() == nil {
		err := call(function)
		if !hasResult(err, C.TF_ERR_AGAIN) && !hasResult(err, C.TF_ERR_TIMEOUT) {
			return err
		}
	}
	return fmt.Errorf("waiting for the relay: %w", ctx.Err())
}

func hasResult(err error, result C.tf_err) bool {
	var failure *Error
	return errors.As(err, &failure) && failure.result == result
}

func field(event *C.tf_event, name string) []byte {
	args := cStrings(name)
	defer free(args)
	var size C.size_t
	data := C.tf_event_bytes(event, args[0], &size)
	return C.GoBytes(data, C.int(size))
}

// cStrings returns C strings and a final NULL. A NUL would cut a name short, so it is escaped,
// and the library then rejects the name.
func cStrings(texts ...string) []*C.char {
	list := make([]*C.char, len(texts)+1)
	for i, text := range texts {
		list[i] = C.CString(strings.ReplaceAll(text, "\x00", `\0`))
	}
	return list
}

func free(list []*C.char) {
	for _, text := range list {
		C.free(unsafe.Pointer(text))
	}
}

func publish(relay *Relay, channel string) error {
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, maxLine)
	for lines.Scan() {
		id, _, _ := strings.Cut(lines.Text(), " ")
		ctx, cancel := context.WithTimeout(context.Background(), publishTimeout)
		err := relay.Publish(ctx, channel, id, lines.Bytes())
		cancel()
		if err != nil {
			return err
		}
		fmt.Println("stored", id)
	}
	return lines.Err()
}

func consume(relay *Relay, channel string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := relay.Subscribe(channel, "orders-go"); err != nil {
		return err
	}
	for {
		message, err := relay.Next(ctx)
		if err != nil {
			return err
		}
		// Your work goes here. If it fails, the next run gets this message again.
		if _, err := fmt.Printf("%s %q\n", message.Fingerprint, message.Body); err != nil {
			return err
		}
		if err := relay.Confirm(); err != nil {
			return err
		}
	}
}

func main() {
	log.SetFlags(0)
	commands := map[string]func(*Relay, string) error{"publish": publish, "consume": consume}
	if len(os.Args) != 4 || commands[os.Args[1]] == nil {
		log.Fatal("usage: orders publish|consume URI CHANNEL")
	}
	relay, err := Connect(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	err = commands[os.Args[1]](relay, os.Args[3])
	closeErr := relay.Close()
	if err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
	if closeErr != nil {
		log.Fatal(closeErr)
	}
}
