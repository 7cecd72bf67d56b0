package remote

import (
	"context"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
)

// RunningOperations returns the cluster's running operations. It returns nil if the server cannot
// tell in time, is a single node, or runs an older version.
func (c *HTTPClient) RunningOperations(ctx context.Context) []operations.Progress {
	ctx, cancel := context.WithTimeout(ctx, ExtraTimeout)
	defer cancel()
	var list operations.List
	if c.Call(ctx, "GET", "/v1/cluster/operations", nil, &list) != nil {
		return nil
	}
	return operations.Running(list.Operations)
}

// Cluster returns the state of the cluster. It returns nil if the server cannot tell in time, or is
// a single node.
func (c *HTTPClient) Cluster(ctx context.Context) *httpapi.Cluster {
	ctx, cancel := context.WithTimeout(ctx, ExtraTimeout)
	defer cancel()
	var a httpapi.ClusterResponse
	if c.Call(ctx, "GET", "/v1/cluster", nil, &a) != nil {
		return nil
	}
	return a.Cluster
}
