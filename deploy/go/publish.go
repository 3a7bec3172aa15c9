package twofold

// #include "library.h"
import "C"

import "context"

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
	ack *future[Ack]
}

// Wait returns the outcome. It may be called any number of times.
func (p *Pending) Wait() (Ack, error) { return p.ack.wait() }

// Done returns a channel that is closed once Wait would not block.
func (p *Pending) Done() <-chan struct{} { return p.ack.done }

// Publish sends a message, and waits until it is stored.
func (r *Relay) Publish(ctx context.Context, channel string, body []byte, options ...Option) (Ack, error) {
	return r.PublishAsync(ctx, channel, body, options...).Wait()
}

// PublishAsync copies the body and starts a publish, which lasts no longer than the context.
// A channel's messages keep the order of their calls. Once 64 MiB of them wait, further ones fail
// with "overloaded".
func (r *Relay) PublishAsync(ctx context.Context, channel string, body []byte, options ...Option) *Pending {
	ack := newFuture(readAck)
	r.submit(ctx, command{verb: C.VERB_PUBLISH, texts: [2]string{channel}, options: wordsOf(options), data: body}, ack)
	return &Pending{ack}
}

// Flush waits until the relay has answered all earlier publishes, or until the spool is empty.
// It fails if a message was refused after its publish had returned.
func (r *Relay) Flush(ctx context.Context) error {
	flushed := newFuture(func(*event) struct{} { return struct{}{} })
	r.submit(ctx, command{verb: C.VERB_FLUSH}, flushed)
	_, err := flushed.wait()
	return err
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
