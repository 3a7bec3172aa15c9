// Drives the Go package for language_packages.py, which describes the commands.
package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"twofold.invalid/twofold"
)

var (
	relay    *twofold.Relay
	sub      *twofold.Subscription
	server   *twofold.Server
	taken    []*twofold.Message
	kept     *twofold.Pending
	borrowed atomic.Pointer[twofold.Reference]
	lent     atomic.Pointer[twofold.Object]
)

func reply(tag string, err error, words ...any) {
	var failure *twofold.Error
	if errors.As(err, &failure) {
		words = []any{"error", failure.Code, failure.Sent, failure.Message}
	}
	fmt.Println(append([]any{tag}, words...)...)
}

func must[T any](value T, err error) T {
	expect(err, nil)
	return value
}

func expect(err, wanted error) {
	if !errors.Is(err, wanted) {
		log.Panicf("got %v instead of %v", err, wanted)
	}
}

func show(data []byte) string { return "x" + hex.EncodeToString(data) }

func body(word string) []byte {
	if size, err := strconv.Atoi(word); err == nil {
		return make([]byte, size)
	}
	return must(hex.DecodeString(word[1:]))
}

func handle(ctx context.Context, call *twofold.Call) (twofold.Answer, error) {
	switch call.Method {
	case "lend":
		lent.Store(must(relay.Export(handle, twofold.OnDrop(func() { fmt.Println("dropped") }))))
		return twofold.Answer{Object: lent.Load().Reference}, nil
	case "give":
		return twofold.Answer{Object: must(relay.Export(handle)).Reference}, nil
	case "forward":
		defer call.References[0].Close()
		return call.References[0].Call(ctx, "echo", call.Body)
	case "recognize":
		defer call.References[0].Close()
		return twofold.Answer{Body: []byte(fmt.Sprint(lent.Load().Equal(call.References[0])))}, nil
	case "refuse":
		return twofold.Answer{}, &twofold.Error{Code: "sold_out", Message: "no tea"}
	case "swell":
		return twofold.Answer{Body: make([]byte, 2<<20)}, nil
	case "delegate":
		return relay.Call(ctx, "desk/absent", "echo", nil)
	case "exit":
		runtime.Goexit()
	case "crash":
		panic("a bug")
	case "await_end":
		fmt.Println("waiting")
		<-ctx.Done()
		fmt.Println("context ended")
	case "hang":
		fmt.Println("hanging")
		select {}
	}
	return twofold.Answer{Body: call.Body, References: call.References}, nil
}

func parse(words []string) (ctx context.Context, options []twofold.Option) {
	ctx = context.Background()
	for _, word := range words {
		switch name, value, isOption := strings.Cut(word, "="); {
		case !isOption:
		case name == "timeout":
			limited, cancel := context.WithTimeout(ctx, must(time.ParseDuration(value+"ms")))
			time.AfterFunc(time.Hour, cancel)
			ctx = limited
		case name == "ttl":
			options = append(options, twofold.TTL(must(time.ParseDuration(value+"ms"))))
		case name == "meta":
			options = append(options, twofold.Meta(body(value)))
		case name == "passes":
			options = append(options, twofold.References(borrowed.Load()))
		default:
			options = append(options, twofold.With(name, value))
		}
	}
	return ctx, options
}

func call(ctx context.Context, tag string, args []string, options []twofold.Option) {
	var answer twofold.Answer
	var err error
	if args[0] == "@" {
		answer, err = borrowed.Load().Call(ctx, args[1], body(args[2]), options...)
	} else {
		answer, err = relay.Call(ctx, args[0], args[1], body(args[2]), options...)
	}
	if answer.Object != nil {
		borrowed.Store(answer.Object)
	}
	reply(tag, err, show(answer.Body), len(answer.References))
}

func inParallel(workers int, work func()) {
	var all sync.WaitGroup
	for i := 0; i < workers; i++ {
		all.Add(1)
		go func() {
			defer all.Done()
			work()
		}()
	}
	all.Wait()
}

func repeat(count string, workers int, work func()) {
	each := must(strconv.Atoi(count)) / workers
	inParallel(workers, func() {
		for i := 0; i < each; i++ {
			work()
		}
	})
}

// checkContexts needs a relay that cannot be reached.
func checkContexts() {
	ctx, cancel := context.WithCancel(context.Background())
	pending := relay.PublishAsync(ctx, "news", nil)
	go cancel()
	_, err := relay.Subscribe(ctx, "news")
	expect(err, context.Canceled)
	<-pending.Done()
	_, err = pending.Wait()
	expect(err, context.Canceled)
	ctx, cancel = context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	_, err = relay.Call(ctx, "desk", "echo", nil)
	expect(err, context.DeadlineExceeded)
	_, err = relay.Publish(context.Background(), "news", nil, twofold.OnDrop(func() {}))
	expect(err, &twofold.Error{Code: "usage"})
}

// closeInUse closes the connection while other goroutines publish and consume.
func closeInUse(ctx context.Context) {
	shared := must(relay.Subscribe(ctx, "news", twofold.Durable("pool"), twofold.StartTime(time.Unix(1, 0))))
	inParallel(8, func() {
		for {
			relay.PublishAsync(ctx, "news", nil)
			m, err := shared.Next(ctx)
			if err != nil {
				expect(err, twofold.ErrClosed)
				return
			}
			m.Done()
			if m.Seq == 200 {
				expect(relay.Shutdown(ctx), nil)
			}
		}
	})
}

func run(tag, verb string, args []string) {
	ctx, options := parse(args)
	var err error
	var words []any
	switch verb {
	case "connect":
		if args[len(args)-1] == "plain" {
			relay, err = twofold.Connect(ctx, args[0], options...)
			break
		}
		relay, err = twofold.Connect(ctx, args[0], append(options,
			twofold.OnStateWithCode(func(state twofold.State, code string) { fmt.Println("connected", state.Connected, code) }),
			twofold.OnRefusal(func(channel string, err *twofold.Error) { fmt.Println("refused", channel, err.Code) }))...)
	case "publish":
		pending := relay.PublishAsync(ctx, args[0], body(args[1]), options...)
		go func() {
			ack, err := pending.Wait()
			reply(tag, err, ack.Seq, ack.Duplicate, len(ack.Receipt))
		}()
		return
	case "call":
		go call(ctx, tag, args, options)
		return
	case "subscribe":
		onGap := func(gap twofold.Gap) { fmt.Println("gap", gap.Channel, gap.Code, gap.First, gap.Count) }
		sub, err = relay.Subscribe(ctx, args[0], append(options, twofold.OnGap(onGap))...)
	case "next":
		var m *twofold.Message
		if m, err = sub.Next(ctx); err == nil {
			taken = append(taken, m)
			words = []any{m.Channel, m.Seq, show(m.Body), show(m.Meta), m.Fingerprint, m.UID, m.ClientID, m.Sender, m.Time.UnixMilli()}
		}
	case "done":
		words = []any{taken[must(strconv.Atoi(args[0]))].Done() == nil}
	case "confirm":
		words = []any{taken[must(strconv.Atoi(args[0]))].Confirm() == nil}
	case "unsubscribe":
		if len(args) > 0 {
			err = sub.Shutdown(ctx)
		} else {
			err = sub.Close()
		}
	case "expiry":
		words = []any{0}
		if expires := taken[len(taken)-1].Expires; !expires.IsZero() {
			words = []any{expires.UnixMilli()}
		}
	case "abandon":
		relay.PublishAsync(ctx, args[0], body(args[1]))
	case "keep":
		kept = relay.PublishAsync(ctx, args[0], body(args[1]))
	case "collect":
		_, err = kept.Wait()
	case "stream":
		data := body(args[2])
		for i := 0; i < must(strconv.Atoi(args[1])); i++ {
			relay.PublishAsync(ctx, args[0], data, twofold.ID(fmt.Sprint("n", i)))
			fmt.Println("queued", i)
		}
	case "flush":
		err = relay.Flush(ctx)
	case "close":
		if len(args) > 0 {
			err = relay.Shutdown(ctx)
		} else {
			err = relay.Close()
		}
	case "serve":
		server, err = relay.Serve(ctx, args[0], handle, options...)
	case "withdraw":
		err = server.Close()
	case "lookup":
		borrowed.Store(must(relay.Lookup(ctx, args[0])))
	case "drop":
		err = borrowed.Load().Close()
	case "forget":
		borrowed.Store(nil)
		runtime.GC()
	case "revoke":
		err = lent.Load().Revoke("taken_back", "")
	case "flood":
		data, window := body(args[2]), 1000
		if len(args) > 3 {
			window = must(strconv.Atoi(args[3]))
		}
		repeat(args[1], window, func() { must(relay.Publish(ctx, args[0], data)) })
	case "drain":
		repeat(args[0], 1, func() { must(sub.Next(ctx)).Done() })
	case "borrow":
		repeat(args[1], 50, func() { must(relay.Call(ctx, args[0], "give", nil)).Object.Close() })
	case "check_offline":
		checkContexts()
	case "check_online":
		closeInUse(ctx)
	}
	reply(tag, err, words...)
}

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Split(lines.Text(), " ")
		run(words[0], words[1], words[2:])
	}
}
