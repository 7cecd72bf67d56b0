package remote

import (
	"context"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
)

// RunningOperations returns the cluster's running operations. It returns nil if the server cannot
// tell in time, or is a single node.
func (c *HTTPClient) RunningOperations(ctx context.Context) []operations.Progress {
	var list operations.List
	if c.getExtra(ctx, "which operations are running", "/v1/cluster/operations", &list) != nil {
		return nil
	}
	return operations.Running(list.Operations)
}

// Cluster returns the state of the cluster, or nil for a single node.
func (c *HTTPClient) Cluster(ctx context.Context) (*httpapi.Cluster, error) {
	var a httpapi.ClusterResponse
	if err := c.Call(ctx, "GET", "/v1/cluster", nil, &a); err != nil {
		return nil, err
	}
	return a.Cluster, nil
}
