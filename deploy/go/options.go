//go:build cgo

package twofold

import (
	"encoding/hex"
	"strconv"
	"time"
)

// An Option changes one operation. On any other, it fails with the code "usage".
type Option struct {
	name  string
	value string
	local any // of an option that this package handles itself
}

// With sets any option of the C library by its name, such as With("keepalive", "5s").
func With(name, value string) Option { return Option{name: name, value: value} }

// Identity names the key file for Connect, which is created if it is missing.
// Ids and durable names belong to the key, so keep the file.
func Identity(path string) Option { return With("identity", path) }

// Spool gives Connect a directory that keeps each message until the relay has it, also for the
// next process. A publish then waits only for the local disk, and Connect not at all.
func Spool(directory string) Option { return With("spool", directory) }

// NoWait lets Connect return before the relay is reached.
func NoWait() Option { return With("wait", "no") }

// KeepDialling makes Connect wait for a relay that refuses the key. Once connected, a client always
// treats a refusal as an outage, unless it has With("stop_when_refused", "yes").
func KeepDialling() Option { return With("stop_when_refused", "no") }

// OnState gives Connect a function that is told of each change of the connection's State.
// By default, an outage is logged after two seconds.
func OnState(report func(State)) Option {
	var withCode func(State, string)
	if report != nil {
		withCode = func(state State, _ string) { report(state) }
	}
	return Option{name: "OnState", local: withCode}
}

// OnStateWithCode replaces OnState, and also passes the error's code, such as "unauthorized".
// The code is empty in an ordinary outage.
func OnStateWithCode(report func(state State, code string)) Option {
	return Option{name: "OnStateWithCode", local: report}
}

// OnRefusal gives Connect a function for messages that are refused after their publish has
// returned, because they were spooled or had timed out. By default, these are logged. It is
// also told, with an empty channel, of a Handler's answer that cannot be sent, and of a lost name.
func OnRefusal(report func(channel string, err *Error)) Option {
	return Option{name: "OnRefusal", local: report}
}

// ID makes a publish safe to repeat: a channel stores each id of one key once.
// An id has characters from A-Z a-z 0-9 . _ : ~ -.
func ID(id string) Option { return With("id", id) }

// Meta attaches up to 16 KiB to a published message.
func Meta(meta []byte) Option { return With("meta_hex", hex.EncodeToString(meta)) }

// TTL makes subscribers skip a message this long after the call that published it.
func TTL(ttl time.Duration) Option {
	return With("ttl", strconv.FormatInt(ttl.Milliseconds(), 10)+"ms")
}

// Expires makes subscribers skip a published message after this time.
func Expires(at time.Time) Option { return With("expires_ms", strconv.FormatInt(at.UnixMilli(), 10)) }

// Priority sets how the channel of a publish shares a slow link: "high", "normal" or "low".
func Priority(class string) Option { return With("priority", class) }

// WaitForRoom makes Publish wait while its channel's queue is full, as PublishAsync does, instead of
// failing with "overloaded".
func WaitForRoom() Option { return With("wait_for_room", "yes") }

// Receipt makes a publish wait for every route, and fill in Ack.Receipt.
func Receipt() Option { return With("receipt", "yes") }

// Durable makes the relay keep a subscription's position, under this name and the connection's key.
// The start then applies only the first time, and its default is StartFirst.
func Durable(name string) Option { return With("durable", name) }

// StartNew starts a subscription at the next new message. It is the default without Durable.
func StartNew() Option { return With("start", "new") }

// StartFirst starts a subscription at the oldest stored message.
func StartFirst() Option { return With("start", "first") }

// StartLast starts a subscription at the newest stored message.
func StartLast() Option { return With("start", "last") }

// StartSeq starts a subscription at a sequence number.
func StartSeq(seq uint64) Option { return With("start", strconv.FormatUint(seq, 10)) }

// StartTime starts a subscription at the first message since a time.
func StartTime(at time.Time) Option {
	return With("start", at.UTC().Format("2006-01-02T15:04:05.000Z"))
}

// Share subscribes to one worker's part of a pattern's channels. Workers count from 1.
func Share(worker, workers int) Option {
	return With("share", strconv.Itoa(worker)+"/"+strconv.Itoa(workers))
}

// OnGap gives a subscription a function that Next calls for each Gap, in order with the messages.
// By default, gaps are logged.
func OnGap(report func(Gap)) Option { return Option{name: "OnGap", local: report} }

// References passes references along with a call.
func References(passed ...*Reference) Option { return Option{name: "References", local: passed} }

// Concurrency limits the handlers that Serve or Export runs at once. The default is 16,
// and 1 handles calls in order.
func Concurrency(handlers int) Option { return With("concurrency", strconv.Itoa(handlers)) }

// OnDrop gives Export a function that is called whenever the object's last holder has gone.
func OnDrop(report func()) Option { return Option{name: "OnDrop", local: report} }

// extract removes the local options of one type, and returns the value of the last one.
func extract[T any](options *[]Option) (value T) {
	var rest []Option
	for _, option := range *options {
		if local, ok := option.local.(T); ok {
			value = local
		} else {
			rest = append(rest, option)
		}
	}
	*options = rest
	return value
}

// wordsOf includes the names of local options that remain, so the library refuses them.
func wordsOf(options []Option) []string {
	words := make([]string, 0, 2*len(options))
	for _, option := range options {
		words = append(words, option.name, option.value)
	}
	return words
}
