package admin

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
)

// CreateQueue runs a creation or a change with the requests that chronos queue would send.
func (c *Client) CreateQueue(ctx context.Context, q *queue.Creation) (*queue.Plan, error) {
	ctx, cancel := context.WithTimeout(ctx, changeWait)
	defer cancel()
	plan, err := q.Run(ctx, c.n.o.Clock, func() (service.Cluster, error) {
		attempt := c.n.As(c.caller) // It has forgotten which brokers were unreachable.
		attempt.wait, attempt.isAdmitted = changeWait, q.Admit != nil
		return direct{c: attempt}, nil
	})
	if err == nil {
		return plan, nil
	}
	kind, outcome := Unavailable, "nothing was changed"
	cause := classify(err)
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		cause = errorOf(code.Code, nil)
	}
	// An unknown topic means that another client is deleting it.
	if known, ok := errors.AsType[*Error](cause); ok && known.Kind != UnknownTopic {
		kind = known.Kind
	}
	if q.HasBegun() { // Any other kind promises that the request had no effect.
		kind, outcome = Unavailable, q.Remainder()+", so send the request again"
	}
	return nil, errorf(kind, "%v; %s", err, outcome)
}

// QueueWarnings checks the configs that were just set for a share group.
func (c *Client) QueueWarnings(ctx context.Context, id string, set map[string]*string) []string {
	return queue.Texts(queue.Warnings(ctx, direct{c: c}, id, set))
}
