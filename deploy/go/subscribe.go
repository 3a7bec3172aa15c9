package twofold

// #include "library.h"
import "C"

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"
)

// A Message was stored in a channel.
type Message struct {
	Channel     string
	Seq         uint64
	Body        []byte
	Meta        []byte
	Fingerprint string    // the same whenever this message is delivered again
	UID         string    // names this stored copy
	ClientID    string    // the sender's id for it
	Sender      string    // the node id of the sender's key
	Time        time.Time // when it was stored
	Expires     time.Time // zero: never
	SourceSeq   uint64    // after a bridge: its Seq at the source; otherwise 0
	SourceTime  time.Time // likewise its Time

	relay    *Relay
	history  C.uint64_t
	deadline C.uint64_t
}

// Done marks a durable subscription's message as finished. The stored position moves only past
// finished messages. It does not wait; closing does.
func (m *Message) Done() error { return m.finish(C.VERB_DONE) }

// Confirm is like Done, but also finishes the channel's earlier messages.
func (m *Message) Confirm() error { return m.finish(C.VERB_CONFIRM) }

func (m *Message) finish(verb C.twofold_verb) error {
	if m.relay == nil {
		return usageError("the message is not from a subscription")
	}
	_, err := m.relay.run(command{verb: verb, subject: m.history, number: C.uint64_t(m.Seq)})
	return err
}

// skip finishes a message that has expired in the buffer.
func (m *Message) skip() Gap {
	m.relay.notify(command{verb: C.VERB_DONE, subject: m.history, number: C.uint64_t(m.Seq)})
	return Gap{m.Channel, m.Seq, 1, "expired", fmt.Sprintf(`message %d was skipped: "expired"`, m.Seq)}
}

// A Gap reports messages that cannot be delivered, or a channel that a pattern has lost.
type Gap struct {
	Channel string
	First   uint64 // the first skipped seq
	Count   uint64 // how many were skipped; 0 if that is unknown
	Code    string // such as "trimmed", "expired", "epoch" or "deleted"
	Message string
}

// A Subscription delivers the messages of a channel or a pattern. Beyond a few MiB, those that
// are unread stay at the relay.
type Subscription struct {
	lifetime
	relay   *Relay
	cookie  C.uint64_t
	onGap   func(Gap)
	arrived chan struct{} // wakes one waiting Next

	lock   sync.Mutex
	items  []any // each a *Message or a Gap
	closed bool
}

// Subscribe subscribes to a channel, or to a pattern such as "car/*". The context applies only
// until the relay has accepted.
func (r *Relay) Subscribe(ctx context.Context, name string, options ...Option) (*Subscription, error) {
	s := &Subscription{lifetime: newLifetime(), relay: r, arrived: make(chan struct{}, 1)}
	if s.onGap = extract[func(Gap)](&options); s.onGap == nil {
		s.onGap = logGap
	}
	for _, option := range options {
		if option.name == "durable" { // libtwofold 0.8 has another default; a later start overrides this one
			options = append([]Option{StartFirst()}, options...)
			break
		}
	}
	s.cookie = r.submit(ctx, command{verb: C.VERB_SUBSCRIBE, texts: [2]string{name}, options: wordsOf(options)}, s)
	if err := s.awaitReady(); err != nil {
		return nil, err
	}
	return s, nil
}

// Next waits for a message. If the context ends, nothing is lost. Any other error is final:
// ErrClosed, or a code such as "taken_over", "deleted" or "forbidden".
func (s *Subscription) Next(ctx context.Context) (*Message, error) {
	for ctx.Err() == nil {
		switch item := s.pop().(type) {
		case *Message:
			if item.deadline == 0 || !C.twofold_has_passed(item.deadline) {
				return item, nil
			}
			s.onGap(item.skip())
		case Gap:
			s.onGap(item)
		case error:
			return nil, item
		default:
			select {
			case <-s.arrived:
			case <-s.ended:
			case <-ctx.Done():
			}
		}
	}
	s.wake() // this call may have used up the signal for another
	return nil, contextError(ctx)
}

// Close discards the unread messages, and waits for the confirmations while a route works.
// Messages that Next has returned can still be finished. An error tells why it had ended before.
func (s *Subscription) Close() error { return s.Shutdown(context.Background()) }

// Shutdown is like Close, but fails when the context ends. The confirmations may still be stored.
func (s *Subscription) Shutdown(ctx context.Context) error {
	s.lock.Lock()
	s.closed, s.items = true, nil
	s.lock.Unlock()
	s.relay.cancel(s.cookie)
	select {
	case <-s.ended:
	case <-ctx.Done():
	}
	if isClosed(s.ended) {
		return unlessClosed(s.cause)
	}
	failure := contextError(ctx).(*Error)
	failure.Message, failure.Sent = "the last confirmations may not be stored", true
	return failure
}

func (s *Subscription) fail(err error) {
	s.lock.Lock()
	defer s.lock.Unlock()
	if errors.Is(err, &Error{Code: "taken_over"}) { // the successor gets them
		s.items = nil
	}
	s.lifetime.fail(err)
}

func unlessClosed(err error) error {
	if errors.Is(err, ErrClosed) {
		return nil
	}
	return err
}

// pop returns an item, the error that has ended the subscription, or nil.
func (s *Subscription) pop() any {
	s.lock.Lock()
	defer s.lock.Unlock()
	if s.closed || s.relay.closing.Load() {
		return closedError("subscription")
	}
	if len(s.items) == 0 {
		if isClosed(s.ended) {
			return s.cause
		}
		return nil
	}
	item := s.items[0]
	s.items[0] = nil
	s.items = s.items[1:]
	s.relay.notify(command{verb: C.VERB_TAKEN, subject: s.cookie})
	if len(s.items) > 0 {
		s.wake()
	}
	return item
}

func (s *Subscription) push(item any) {
	s.lock.Lock()
	if !s.closed {
		s.items = append(s.items, item)
	}
	s.lock.Unlock()
	s.wake()
}

func (s *Subscription) wake() {
	select {
	case s.arrived <- struct{}{}:
	default:
	}
}

func (s *Subscription) take(e *event) {
	switch e.kind {
	case C.EVENT_SUBSCRIBED:
		close(s.ready)
	case C.EVENT_ACTIVITY:
		s.push(s.relay.readMessage(e))
	case C.EVENT_GAP:
		s.push(Gap{stringOf(e.channel), uint64(e.first), uint64(e.seq - e.first), stringOf(e.code), stringOf(e.text)})
	case C.EVENT_DONE:
		s.fail(closedError("subscription"))
	}
}

func (r *Relay) readMessage(e *event) *Message {
	m := &Message{
		Channel:     stringOf(e.channel),
		Seq:         uint64(e.seq),
		Body:        bytesOf(e.body),
		Meta:        bytesOf(e.meta),
		Fingerprint: stringOf(e.fingerprint),
		UID:         stringOf(e.id),
		ClientID:    stringOf(e.client_id),
		Sender:      stringOf(e.sender),
		Time:        time.UnixMilli(int64(e.timestamp_ms)),
		SourceSeq:   uint64(e.source_seq),
		relay:       r,
		history:     e.history,
		deadline:    e.deadline,
	}
	if e.expires_ms != 0 {
		m.Expires = time.UnixMilli(int64(e.expires_ms))
	}
	if e.source_time != 0 {
		m.SourceTime = time.UnixMilli(int64(e.source_time))
	}
	return m
}

func logGap(gap Gap) {
	log.Printf("twofold: channel %q: %s", gap.Channel, gap.Message)
}
