package virtualtime

import (
	"testing"
	"testing/synctest"
	"time"
)

// Bubble runs one node's goroutines in a synctest bubble of their own.
type Bubble struct {
	Clock
	// These channels are made outside the bubble, so its time stands still while it waits for them.
	calls chan func()
	done  chan struct{}
}

// NewBubble takes the `now.mono` of `create`.
func NewBubble(t *testing.T, mono int64) *Bubble {
	b := &Bubble{Clock: Clock{mono: mono}, calls: make(chan func()), done: make(chan struct{})}
	go func() {
		defer close(b.done)
		synctest.Test(t, func(*testing.T) {
			for call := range b.calls {
				call()
				synctest.Wait()
				b.done <- struct{}{}
			}
		})
	}()
	return b
}

// Do sets the clocks to a request's `now`, calls f in the bubble, and waits until the node is idle.
func (b *Bubble) Do(mono, wall int64, f func()) {
	b.calls <- func() {
		time.Sleep(time.Duration(mono-b.mono) * time.Millisecond) // moves time.Now, but fires no timer of Clock
		b.mu.Lock()
		b.mono, b.wall = mono, wall
		b.mu.Unlock()
		f()
	}
	<-b.done
}

// Close implements `destroy`. stopNode must make all of the node's goroutines return.
func (b *Bubble) Close(stopNode func()) {
	b.Do(b.mono, b.wall, stopNode)
	close(b.calls)
	<-b.done
}
