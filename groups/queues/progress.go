package queues

import (
	"context"

	"github.com/chronosdb/chronosdb/groups/dispatch"
)

var progressCall = Call[dispatch.Progress, none]{Name: "share member progress"}

func (n *Node) handleProgress(_ context.Context, group string, p *dispatch.Progress) (none, error) {
	n.HandleProgress(group, *p)
	return none{}, nil
}

// BroadcastProgress implements dispatch.Host.
func (h host) BroadcastProgress(group string, p dispatch.Progress) {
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
