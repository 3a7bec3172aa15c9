package twofold

// #include "library.h"
import "C"

import (
	"context"
	"runtime"
	"sync/atomic"
)

// An Answer is the result of a call: either a body with any references, or one object.
type Answer struct {
	Body       []byte
	References []*Reference
	Object     *Reference
}

// A Reference is the permission to call one object. It belongs to one connection, and ends with
// Close or with garbage collection. A connection holds at most 65,536.
type Reference struct {
	relay   *Relay
	number  C.uint64_t
	release C.twofold_verb
	closed  atomic.Bool
}

// Call calls the object that is served under a name. A call is never repeated, and never starts
// after the context's deadline. Cancelling the context cannot stop a call that has left.
func (r *Relay) Call(ctx context.Context, name, method string, body []byte, options ...Option) (Answer, error) {
	return r.call(ctx, command{verb: C.VERB_CALL, texts: [2]string{name, method}, data: body}, options)
}

// Lookup returns a reference to the object that has this name now.
func (r *Relay) Lookup(ctx context.Context, name string) (*Reference, error) {
	answer, err := r.call(ctx, command{verb: C.VERB_LOOKUP, texts: [2]string{name}}, nil)
	return answer.Object, err
}

// Call calls the object, like Relay.Call.
func (ref *Reference) Call(ctx context.Context, method string, body []byte, options ...Option) (Answer, error) {
	if err := ref.check(); err != nil {
		return Answer{}, err
	}
	defer runtime.KeepAlive(ref)
	call := command{verb: C.VERB_CALL_OBJECT, number: ref.number, texts: [2]string{"", method}, data: body}
	return ref.relay.call(ctx, call, options)
}

// Equal reports whether both refer to the same object.
func (ref *Reference) Equal(other *Reference) bool {
	return ref != nil && other != nil && ref.relay == other.relay && ref.number == other.number
}

// Close gives the reference up. Calls that have started continue. The error is always nil.
func (ref *Reference) Close() error {
	if ref.check() == nil && !ref.closed.Swap(true) {
		runtime.SetFinalizer(ref, nil)
		ref.relay.notify(command{verb: ref.release, number: ref.number})
	}
	return nil
}

func (ref *Reference) check() error {
	if ref == nil || ref.relay == nil {
		return usageError("the reference is nil")
	}
	if ref.closed.Load() {
		return closedError("reference")
	}
	return nil
}

func (r *Relay) newReference(number C.uint64_t, release C.twofold_verb) *Reference {
	ref := &Reference{relay: r, number: number, release: release}
	runtime.SetFinalizer(ref, (*Reference).Close)
	return ref
}

// numbersOf needs its caller to keep the references alive until the library has the numbers.
func (r *Relay) numbersOf(references []*Reference) ([]C.uint64_t, error) {
	numbers := make([]C.uint64_t, len(references))
	for i, ref := range references {
		if err := ref.check(); err != nil {
			return nil, err
		}
		if ref.relay != r {
			return nil, usageError("the reference belongs to another connection")
		}
		numbers[i] = ref.number
	}
	return numbers, nil
}

func (r *Relay) call(ctx context.Context, c command, options []Option) (Answer, error) {
	passed := extract[[]*Reference](&options)
	numbers, err := r.numbersOf(passed)
	if err != nil {
		return Answer{}, err
	}
	c.references, c.options = numbers, wordsOf(options)
	answer := newFuture(r.readAnswer)
	r.submit(ctx, c, answer)
	runtime.KeepAlive(passed)
	return answer.wait()
}

func (r *Relay) readAnswer(e *event) Answer {
	if e.object != 0 {
		return Answer{Object: r.newReference(e.object, C.VERB_DROP)}
	}
	return Answer{Body: bytesOf(e.body), References: r.readReferences(e)}
}

func (r *Relay) readReferences(e *event) (references []*Reference) {
	for i := C.size_t(0); i < C.size_t(e.references); i++ {
		references = append(references, r.newReference(C.twofold_reference(e.handle, i), C.VERB_DROP))
	}
	return references
}
