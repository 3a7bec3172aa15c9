package twofold

// #include "library.h"
import "C"

import (
	"context"
	"math"
	"sync"
	"time"
)

const forever = -1

// timeoutOf rounds up. A deadline that the library cannot express, after 24 days, is none.
func timeoutOf(ctx context.Context) C.int {
	deadline, ok := ctx.Deadline()
	if !ok {
		return forever
	}
	switch left := time.Until(deadline).Milliseconds(); {
	case left >= math.MaxInt32:
		return forever
	case left < 0:
		return 1
	default:
		return C.int(left + 1)
	}
}

// A listener gets the events of one request, up to either EVENT_DONE or a failure.
type listener interface {
	take(e *event)
	fail(err error)
}

// A future is the listener of a request that has only an outcome.
type future[T any] struct {
	read  func(*event) T
	done  chan struct{}
	value T
	err   error
}

func newFuture[T any](read func(*event) T) *future[T] {
	return &future[T]{read: read, done: make(chan struct{})}
}

func (f *future[T]) take(e *event) {
	if e.kind == C.EVENT_DONE {
		f.value = f.read(e)
		close(f.done)
	}
}

func (f *future[T]) fail(err error) {
	f.err = err
	close(f.done)
}

func (f *future[T]) wait() (T, error) {
	<-f.done
	return f.value, f.err
}

// A lifetime is the start and the end of a subscription or a server.
type lifetime struct {
	ready chan struct{}
	ended chan struct{}
	cause error // of the end
}

func newLifetime() lifetime {
	return lifetime{ready: make(chan struct{}), ended: make(chan struct{})}
}

func (l *lifetime) fail(err error) {
	l.cause = err
	close(l.ended)
}

func (l *lifetime) awaitReady() error {
	select {
	case <-l.ready:
	case <-l.ended:
	}
	if isClosed(l.ready) {
		return nil
	}
	return l.cause
}

func isClosed(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}

// requests has the listeners by cookie, and cancels the requests whose context is cancelled.
type requests struct {
	lock     sync.Mutex
	cookies  C.uint64_t
	open     map[C.uint64_t]*request
	watchers map[<-chan struct{}]*watcher
}

type request struct {
	listener listener
	watcher  *watcher
	answered bool // it has had an event, so its context applies no more
}

// A watcher is one goroutine for all the requests of a context.
type watcher struct {
	ctx     context.Context
	cookies map[C.uint64_t]struct{}
	idle    chan struct{}
}

func (r *requests) add(to listener) C.uint64_t {
	r.lock.Lock()
	defer r.lock.Unlock()
	if r.open == nil {
		r.open = map[C.uint64_t]*request{}
		r.watchers = map[<-chan struct{}]*watcher{}
	}
	r.cookies++
	r.open[r.cookies] = &request{listener: to}
	return r.cookies
}

func (r *requests) watch(ctx context.Context, cookie C.uint64_t, relay *Relay) {
	if ctx.Done() == nil {
		return
	}
	r.lock.Lock()
	defer r.lock.Unlock()
	request := r.open[cookie]
	if request == nil || request.answered {
		return
	}
	w := r.watchers[ctx.Done()]
	if w == nil {
		w = &watcher{ctx: ctx, cookies: map[C.uint64_t]struct{}{}, idle: make(chan struct{})}
		r.watchers[ctx.Done()] = w
		go r.awaitCancellation(w, relay)
	}
	w.cookies[cookie] = struct{}{}
	request.watcher = w
}

// awaitCancellation leaves deadlines to the library, whose error tells the cause.
func (r *requests) awaitCancellation(w *watcher, relay *Relay) {
	select {
	case <-w.idle:
		return
	case <-w.ctx.Done():
	}
	r.lock.Lock()
	defer r.lock.Unlock()
	for cookie := range w.cookies {
		r.unwatch(cookie, r.open[cookie])
		if w.ctx.Err() != context.DeadlineExceeded {
			relay.cancel(cookie)
		}
	}
}

func (r *requests) unwatch(cookie C.uint64_t, request *request) {
	w := request.watcher
	if w == nil {
		return
	}
	request.watcher = nil
	delete(w.cookies, cookie)
	if len(w.cookies) == 0 {
		delete(r.watchers, w.ctx.Done())
		close(w.idle)
	}
}

func (r *requests) answer(cookie C.uint64_t, kind C.int) listener {
	r.lock.Lock()
	defer r.lock.Unlock()
	request := r.open[cookie]
	if request == nil {
		return nil
	}
	if kind != C.EVENT_ROOM { // such a publish can still be cancelled
		request.answered = true
		r.unwatch(cookie, request)
	}
	if kind == C.EVENT_DONE || kind == C.EVENT_FAILED {
		delete(r.open, cookie)
	}
	return request.listener
}

func (r *requests) dispatch(e *event) {
	if e.kind == C.EVENT_FAILED {
		r.fail(e.cookie, errorOf(e))
	} else if to := r.answer(e.cookie, e.kind); to != nil {
		to.take(e)
	}
}

func (r *requests) fail(cookie C.uint64_t, err error) {
	if to := r.answer(cookie, C.EVENT_FAILED); to != nil {
		to.fail(err)
	}
}

func (r *requests) failAll(err error) {
	r.lock.Lock()
	defer r.lock.Unlock()
	for cookie, request := range r.open {
		r.unwatch(cookie, request)
		delete(r.open, cookie)
		request.listener.fail(err)
	}
}
