package queues

import (
	"context"
	"slices"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/replication/cluster"
)

var reserveCall = Call[dispatch.Reservation, dispatch.Verdict]{Name: "share member reservation"}

func (n *Node) handleReservation(
	_ context.Context, group string, r *dispatch.Reservation,
) (dispatch.Verdict, error) {
	return n.HandleReservation(group, *r), nil
}

// Reserve implements dispatch.Host.
func (h host) Reserve(
	ctx context.Context, group string, r dispatch.Reservation,
) (verdicts []dispatch.Verdict) {
	running, _ := h.peers.Running(cluster.Alive)
	others := slices.DeleteFunc(running, func(node int32) bool { return node == h.peers.Self() })
	calls := reserveCall.toAll(h.Node, others, group, &r)
	for _, reply := range calls.WaitFor(ctx, dispatch.ReserveWaitMax) {
		if reply.Err == nil {
			verdicts = append(verdicts, reply.Response)
		}
	}
	return verdicts
}
