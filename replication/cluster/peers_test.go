package cluster

import (
	"context"
	"errors"
	"testing"
)

func TestEachRepliesForEveryNode(t *testing.T) {
	m := newModel(t, 1, 3)
	m.start(1)
	m.receive(m.round())
	// JSON cannot encode a channel, so only a direct call can respond with one.
	method, own := Method[int, chan int]{Name: "any"}, make(chan int)
	for name, p := range map[string]*Peers{"a broker": m.b.Peers(), "a single node": Alone(1, nil)} {
		method.Handle(p, func(context.Context, *int) (chan int, error) { return own, nil })
		got := method.Each(p, ToAll([]int32{2, 1}, new(0))).WaitFor(t.Context(), 0)
		if len(got) != 2 || got[0] != (Reply[chan int]{1, own, nil}) || !errors.Is(got[1].Err, ErrNoResponse) {
			t.Errorf("%s got %v", name, got)
		}
		q := new(0)
		if n := testing.AllocsPerRun(10, func() { _, _ = method.At(t.Context(), p, 1, q) }); n > 0 {
			t.Errorf("a local call of %s has %v allocations", name, n)
		}
	}
}
