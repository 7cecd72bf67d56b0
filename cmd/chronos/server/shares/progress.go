package shares

import (
	"context"

	"github.com/chronosdb/chronosdb/groups/dispatch"
)

var progressCall = call[dispatch.Progress, none]{"share member progress", (*Node).handleProgress}

func (n *Node) handleProgress(_ context.Context, group string, p *dispatch.Progress) (none, error) {
	n.NoteProgress(group, *p)
	return none{}, nil
}

// Announce implements dispatch.Host. An older broker rejects the RPC and lets the member's locks
// expire.
func (h host) Announce(group string, p dispatch.Progress) {
	b := h.o.Replicas.Broker()
	if b == nil {
		return
	}
	for _, other := range h.o.Replicas.Image().Brokers() {
		if other.Node != h.o.Replicas.NodeID() {
			progressCall.method().Begin(b, other.Node, &envelope[dispatch.Progress]{[]byte(group), &p})
		}
	}
}
