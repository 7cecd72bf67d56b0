package shares

import (
	"context"

	"github.com/chronosdb/chronosdb/groups/dispatch"
)

var progressCall = call[dispatch.Progress, none]{"share member progress", (*Node).progressHere}

func (n *Node) progressHere(_ context.Context, group string, p *dispatch.Progress) (none, error) {
	n.NoteProgress(group, *p)
	return none{}, nil
}

// Announce implements dispatch.Host. An older broker refuses the call, and lets its locks expire.
func (h host) Announce(group string, p dispatch.Progress) {
	b := h.o.Replicas.Broker()
	if b == nil {
		return
	}
	for _, other := range h.o.Replicas.Image().Brokers() {
		if other.Node != h.o.Replicas.NodeID() {
			progressCall.verb().Begin(b, other.Node, &question[dispatch.Progress]{[]byte(group), &p})
		}
	}
}
