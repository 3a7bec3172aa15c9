//go:build cgo

package twofold

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"
)

// finalizerWait limits a Flush's wait while one of the program's own finalizers blocks the others.
const finalizerWait = 5 * time.Second

// uncollected has the failures of publishes on which the program has not called Wait.
type uncollected struct {
	lock    sync.Mutex
	serials uint64
	held    map[uint64]*Error // their Pending may still be in use
	hasNew  bool              // since the last search for abandoned ones
	lost    int               // failures whose Pending is gone
	oldest  uint64            // the serial of the first of those
	cause   *Error            // and its error
	ended   int               // publishes that a close has ended before anybody waited for them
}

// add ignores a cancellation, which the program has chosen. It only counts the publishes that a
// close has ended, since the close has its own error.
func (u *uncollected) add(c *claim, err error) {
	var failure *Error
	if !errors.As(err, &failure) || failure.Code == "cancelled" {
		return
	}
	u.lock.Lock()
	defer u.lock.Unlock()
	if c.collected {
		return
	}
	if failure.Code == "closed" {
		u.ended++
		return
	}
	if u.held == nil {
		u.held = map[uint64]*Error{}
	}
	u.serials++
	c.serial = u.serials
	u.held[u.serials] = failure
	u.hasNew = true
	runtime.SetFinalizer(c, (*claim).abandon)
}

// A claim is reachable for as long as the program can collect a publish's outcome.
type claim struct {
	failures  *uncollected // its lock guards the other fields
	serial    uint64       // 0: it has not failed
	collected bool
}

func (c *claim) collect() {
	c.failures.lock.Lock()
	defer c.failures.lock.Unlock()
	c.collected = true
	delete(c.failures.held, c.serial)
}

func (c *claim) abandon() {
	c.failures.lock.Lock()
	defer c.failures.lock.Unlock()
	c.failures.lose(c.serial)
}

func (u *uncollected) lose(serial uint64) {
	failure := u.held[serial]
	if failure == nil {
		return
	}
	delete(u.held, serial)
	if u.lost == 0 || serial < u.oldest {
		u.oldest, u.cause = serial, failure
	}
	u.lost++
}

func (u *uncollected) takeLost() error {
	if u.lost == 0 {
		return nil
	}
	summary := *u.cause
	summary.Message = fmt.Sprintf("unchecked publishes failed: %d; the first: %s", u.lost, summary.Message)
	u.lost = 0
	return &summary
}

// takeAbandoned reports the failures that can no longer be collected. Only the garbage collector
// can find those, so it runs after a new failure.
func (u *uncollected) takeAbandoned(ctx context.Context) error {
	u.lock.Lock()
	needsSearch := u.hasNew && len(u.held) > 0
	u.hasNew = false
	u.lock.Unlock()
	if needsSearch {
		runFinalizers(ctx)
	}
	u.lock.Lock()
	defer u.lock.Unlock()
	return u.takeLost()
}

func (u *uncollected) takeAll() error {
	u.lock.Lock()
	defer u.lock.Unlock()
	for serial := range u.held {
		u.lose(serial)
	}
	return u.takeLost()
}

func (u *uncollected) endedByClose() int {
	u.lock.Lock()
	defer u.lock.Unlock()
	return u.ended
}

// runFinalizers takes two rounds, because the finalizers of one round run in any order.
func runFinalizers(ctx context.Context) {
	type marker struct{ finalized chan struct{} }
	ctx, cancel := context.WithTimeout(ctx, finalizerWait)
	defer cancel()
	for round := 0; round < 2; round++ {
		finalized := make(chan struct{})
		runtime.SetFinalizer(&marker{finalized}, func(m *marker) { close(m.finalized) })
		runtime.GC()
		select {
		case <-finalized:
		case <-ctx.Done():
			return
		}
	}
}
