package twofold

// #include "library.h"
import "C"

import (
	"context"
	"strings"
)

// This many bytes of PublishAsync go ahead without the library's word that they have room.
// Otherwise each message would take two thread switches, and a sync of its own in a spool.
const (
	aheadMax     = 1 << 20
	messageBytes = 512 // charged for a message, besides its body
)

// An Ack says that a message is stored.
type Ack struct {
	Seq       uint64 // its number in the channel; 0 if it is in a spool
	Duplicate bool   // an earlier publish with this id had stored it
	Receipt   []Copy // one for each route, with the option Receipt
}

// A Copy tells how a message fared on one route.
type Copy struct {
	Kind   string // "stream" or "datagram"
	State  string // "delivered", "left_out", "failed" or "unconfirmed"
	Reason string // why it was left out or has failed
}

// Pending is a publish that has started.
type Pending struct {
	ack   *future[Ack]
	claim *claim
}

// A publication is the listener of a PublishAsync.
type publication struct {
	Pending
	onRoom func() // nil if it does not wait for room, and once it was called
}

func (p *publication) take(e *event) {
	if e.kind == C.EVENT_ROOM || e.kind == C.EVENT_DONE {
		p.admit()
	}
	p.ack.take(e)
}

func (p *publication) fail(err error) {
	p.claim.failures.add(p.claim, err)
	p.ack.fail(err)
	p.admit()
}

func (p *publication) admit() {
	if p.onRoom != nil {
		p.onRoom()
		p.onRoom = nil
	}
}

// Wait returns the outcome. It may be called any number of times.
func (p *Pending) Wait() (Ack, error) {
	p.claim.collect()
	return p.ack.wait()
}

// Done returns a channel that is closed once Wait would not block.
func (p *Pending) Done() <-chan struct{} { return p.ack.done }

// Publish sends a message, and waits until it is stored.
func (r *Relay) Publish(ctx context.Context, channel string, body []byte, options ...Option) (Ack, error) {
	ack := newFuture(readAck)
	r.submit(ctx, publishCommand(channel, body, options), ack)
	return ack.wait()
}

// PublishAsync copies the body and starts a publish, which lasts no longer than the context.
// A channel's messages keep the order of their calls. Once 64 MiB of them wait, it blocks until
// there is room or the context ends. With("wait_for_room", "no") makes it fail with "overloaded"
// instead. If the program does not call Wait, Flush or Close reports a failure.
func (r *Relay) PublishAsync(ctx context.Context, channel string, body []byte, options ...Option) *Pending {
	p := &publication{Pending: Pending{newFuture(readAck), &claim{failures: &r.failures}}}
	if !waitsForRoom(options) {
		r.submit(ctx, publishCommand(channel, body, options), p)
		return &p.Pending
	}
	size, room := int64(len(body)+messageBytes), make(chan struct{})
	p.onRoom = func() {
		r.ahead.Add(-size)
		close(room)
	}
	mustWait := r.ahead.Add(size) > aheadMax
	r.submit(ctx, publishCommand(channel, body, append([]Option{WaitForRoom()}, options...)), p)
	if mustWait {
		<-room
	}
	return &p.Pending
}

func publishCommand(channel string, body []byte, options []Option) command {
	return command{verb: C.VERB_PUBLISH, texts: [2]string{channel}, options: wordsOf(options), data: body}
}

// waitsForRoom reads the option as the library does.
func waitsForRoom(options []Option) bool {
	waits := true
	for _, option := range options {
		if strings.ReplaceAll(option.name, "-", "_") == WaitForRoom().name {
			waits = option.value != "no" && option.value != "false" && option.value != "0"
		}
	}
	return waits
}

// Flush waits until the relay has answered all earlier publishes, or until the spool is empty.
// It fails if a message was refused after its publish had returned, or if a publish has failed
// whose Pending the program has discarded without Wait.
func (r *Relay) Flush(ctx context.Context) error {
	flushed := newFuture(func(*event) struct{} { return struct{}{} })
	r.submit(ctx, command{verb: C.VERB_FLUSH}, flushed)
	if _, err := flushed.wait(); err != nil {
		return err
	}
	return r.failures.takeAbandoned(ctx)
}

func readAck(e *event) Ack {
	ack := Ack{Seq: uint64(e.seq), Duplicate: bool(e.duplicate)}
	if e.has_receipt {
		ack.Receipt = readReceipt(e)
	}
	return ack
}

func readReceipt(e *event) (receipt []Copy) {
	for {
		route := C.twofold_receipt(e.handle, C.uint(len(receipt)))
		if route.kind == nil {
			return receipt
		}
		receipt = append(receipt, Copy{C.GoString(route.kind), C.GoString(route.state), C.GoString(route.reason)})
	}
}
