package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// oneBroker sends all requests to one broker, so that they work while others are down.
type oneBroker struct {
	broker *kgo.Broker
	addr   string
}

// Request implements kmsg.Requestor.
func (a oneBroker) Request(ctx context.Context, r kmsg.Request) (kmsg.Response, error) {
	response, err := a.broker.RetriableRequest(ctx, r)
	if err != nil && !errors.As(err, new(*kerr.Error)) {
		err = fmt.Errorf("%s: %w; %w", a.addr, err, remote.ErrNoBroker)
	}
	return response, err
}

// brokers returns one broker, or all for metadata.AllBrokers, by ID. They may be down.
func (a oneBroker) brokers(
	ctx context.Context, node int32,
) ([]kmsg.DescribeClusterResponseBroker, error) {
	request := kmsg.NewPtrDescribeClusterRequest()
	request.IncludeFencedBrokers = true
	response, err := request.RequestWith(ctx, a)
	if err != nil {
		return nil, err
	}
	all := response.Brokers
	slices.SortFunc(all, func(a, b kmsg.DescribeClusterResponseBroker) int {
		return cmp.Compare(a.NodeID, b.NodeID)
	})
	err = service.Refused("list the brokers", "", response.ErrorCode, response.ErrorMessage)
	if err != nil || node == metadata.AllBrokers {
		return all, err
	}
	var names []string
	for i, b := range all {
		if b.NodeID == node {
			return all[i : i+1], nil
		}
		names = append(names, resourceName(b.NodeID))
	}
	return nil, fmt.Errorf("there is no broker %d; the brokers are %s", node, strings.Join(names, ", "))
}
