package queues

import (
	"context"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/run"
)

// gateRestarts sends commits, but refuses the restarts among them below their feature level. The
// check is here and not at a run's home, which may be an older broker, or have older metadata.
func (n *Node) gateRestarts(
	ctx context.Context, all []RunCommit, send func([]RunCommit) ([]run.Result, error),
) ([]run.Result, error) {
	restarts := func(c RunCommit) bool { return c.Commit.Restart != nil }
	if n.o.Replicas.Image().Supports(metadata.FeatureRestarts) || !slices.ContainsFunc(all, restarts) {
		return send(all)
	}
	// A refusal stalls the run, so it must not rest on metadata from before an upgrade.
	if err := n.peers.Sync(ctx); err != nil {
		return nil, err
	}
	refusal := n.o.Replicas.Image().Require(metadata.FeatureRestarts)
	if refusal == nil {
		return send(all)
	}
	results, err := send(slices.DeleteFunc(slices.Clone(all), restarts))
	for i := 0; i < len(all) && err == nil; i++ {
		if restarts(all[i]) {
			detail := fmt.Sprintf("run %.255q: %v", all[i].ID, refusal)
			results = slices.Insert(results, i, run.Result{Outcome: run.Invalid, Detail: detail})
		}
	}
	return results, err
}
