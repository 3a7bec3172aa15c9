package twofold

// #include "library.h"
import "C"

import (
	"context"
	"errors"
	"fmt"
	"log"
	"runtime"
	"runtime/debug"
	"time"
)

// A Call is a request to a Handler. The caller chooses all of it.
type Call struct {
	Method     string
	Body       []byte
	References []*Reference
}

// A Handler answers one call, on a goroutine of its own. The context has the caller's deadline,
// and ends once the connection has stopped for good, after the wait of its Close.
// An *Error that the program has created reaches the caller. Any other error, including that of a
// nested call, is logged, and the caller gets the code "failed". The same goes for a panic
// or runtime.Goexit.
//
// A call that leads back to the same object needs a further free handler. Give it a deadline, or
// all handlers can wait for each other.
type Handler func(ctx context.Context, call *Call) (Answer, error)

// A Server serves an object under a name.
type Server struct {
	lifetime
	relay   *Relay
	cookie  C.uint64_t
	handler Handler
	onDrop  func()
}

// An Object is served without a name. Pass its Reference in a call or an answer. It lives until
// it is closed, or until neither the program nor any holder refers to it.
type Object struct {
	*Reference
	server *Server
}

// Serve serves an object under a name, also after each reconnection. The context applies only
// until the relay has accepted the name.
func (r *Relay) Serve(ctx context.Context, name string, handler Handler, options ...Option) (*Server, error) {
	if handler == nil {
		return nil, usageError("the handler is nil")
	}
	s := &Server{lifetime: newLifetime(), relay: r, handler: handler}
	s.cookie = r.submit(ctx, command{verb: C.VERB_SERVE, texts: [2]string{name}, options: wordsOf(options)}, s)
	if err := s.awaitReady(); err != nil {
		return nil, err
	}
	return s, nil
}

// Wait returns why serving has ended, or nil once the server or its connection is closed.
func (s *Server) Wait(ctx context.Context) error {
	select {
	case <-s.ended:
		return unlessClosed(s.cause)
	case <-ctx.Done():
		return contextError(ctx)
	}
}

// Close withdraws the name, and waits for that while a route works. Running handlers can still answer.
func (s *Server) Close() error {
	s.relay.cancel(s.cookie)
	return s.Wait(context.Background())
}

// Export creates an object without a name. It does not wait.
func (r *Relay) Export(handler Handler, options ...Option) (*Object, error) {
	if handler == nil {
		return nil, usageError("the handler is nil")
	}
	s := &Server{lifetime: newLifetime(), relay: r, handler: handler, onDrop: extract[func()](&options)}
	s.cookie = r.requests.add(s)
	result, err := r.run(command{verb: C.VERB_EXPORT, subject: s.cookie, options: wordsOf(options)})
	if err != nil {
		r.requests.fail(s.cookie, err)
		return nil, err
	}
	return &Object{r.newReference(result.object, C.VERB_RELEASE), s}, nil
}

// Revoke makes all further calls fail with this code, of 1 to 64 bytes, and message, of up to 256.
func (o *Object) Revoke(code, message string) error { return o.revoke(C.VERB_REVOKE, code, message) }

// RevokeHard also frees the object's entries at the relays, so its references lose their identity.
func (o *Object) RevokeHard(code, message string) error {
	return o.revoke(C.VERB_REVOKE_HARD, code, message)
}

// Close revokes and deletes the object. To leave it to its holders instead, close its Reference.
func (o *Object) Close() error {
	o.relay.cancel(o.server.cookie)
	return o.Reference.Close()
}

func (o *Object) revoke(verb C.twofold_verb, code, message string) error {
	_, err := o.relay.run(command{verb: verb, number: o.number, texts: [2]string{code, message}})
	return err
}

func (s *Server) take(e *event) {
	switch e.kind {
	case C.EVENT_PUBLISHED:
		close(s.ready)
	case C.EVENT_CALLED:
		call := &Call{Method: stringOf(e.method), Body: bytesOf(e.body), References: s.relay.readReferences(e)}
		go s.handle(call, e.promise, time.Duration(e.timeout_ms)*time.Millisecond)
	case C.EVENT_DROPPED:
		if s.onDrop != nil {
			s.relay.callbacks.add(s.onDrop)
		}
	case C.EVENT_DONE:
		s.fail(closedError("server"))
	}
}

func (s *Server) handle(call *Call, promise C.uint64_t, timeout time.Duration) {
	ctx := s.relay.handling
	if timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	err := errors.New("its goroutine exited") // stays if the handler never returns
	defer func() { s.rejectIfFailed(call, promise, err) }()
	answer, err := s.runHandler(ctx, call)
	if err == nil {
		err = s.answer(promise, answer)
	}
}

func (s *Server) rejectIfFailed(call *Call, promise C.uint64_t, err error) {
	var refusal *Error
	if errors.As(err, &refusal) && refusal != nil && !refusal.fromLibrary {
		err = s.reject(promise, refusal.Code, refusal.Message)
	}
	if err != nil && s.reject(promise, "failed", "the handler failed") == nil {
		log.Printf("twofold: the handler of the method %q failed: %v", call.Method, err)
	}
}

func (s *Server) runHandler(ctx context.Context, call *Call) (answer Answer, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
	}()
	return s.handler(ctx, call)
}

func (s *Server) answer(promise C.uint64_t, answer Answer) error {
	passed := answer.References
	if answer.Object != nil {
		if len(answer.Body) > 0 || len(passed) > 0 {
			return errors.New("an answer with an Object can have nothing else")
		}
		passed = []*Reference{answer.Object}
	}
	numbers, err := s.relay.numbersOf(passed)
	if err != nil {
		return err
	}
	if answer.Object != nil {
		s.relay.notify(command{verb: C.VERB_ANSWER_OBJECT, subject: promise, number: numbers[0]})
	} else {
		s.relay.notify(command{verb: C.VERB_ANSWER, subject: promise, data: answer.Body, references: numbers})
	}
	runtime.KeepAlive(passed)
	return nil
}

func (s *Server) reject(promise C.uint64_t, code, message string) error {
	_, err := s.relay.run(command{verb: C.VERB_REJECT, subject: promise, texts: [2]string{code, message}})
	return err
}
