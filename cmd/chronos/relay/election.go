package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/log/base/task"
)

const (
	sessionTimeout    = 10 * time.Second
	heartbeatInterval = 500 * time.Millisecond
	// memberPrefix precedes the ID of the source cluster in the client ID of a member.
	memberPrefix = DefaultName + "-from-"
)

// member belongs to a consumer group in the target. The member that is assigned partition 0 of the
// position topic is the active instance. The assignor is sticky, so a new member only stands by.
type member struct {
	client    *kgo.Client
	isActive  atomic.Bool
	changed   task.Signal
	isChecked bool               // by checkReverse
	abandon   context.CancelFunc // ends the client's requests
}

func (r *route) join(sourceCluster string) (m *member, err error) {
	ctx, abandon := context.WithCancel(context.Background())
	m = &member{changed: task.NewSignal(), abandon: abandon}
	become := func(isActive bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			if slices.Contains(partitions[r.id], 0) {
				m.isActive.Store(isActive)
				m.changed.Notify()
			}
		}
	}
	m.client, err = r.o.To.NewStreamClient(memberPrefix+sourceCluster, kgo.WithContext(ctx),
		kgo.ConsumerGroup(r.id), kgo.ConsumeTopics(r.id), kgo.DisableAutoCommit(),
		kgo.SessionTimeout(sessionTimeout), kgo.RebalanceTimeout(sessionTimeout),
		kgo.HeartbeatInterval(heartbeatInterval), kgo.MetadataMinAge(heartbeatInterval),
		kgo.RetryBackoffFn(func(int) time.Duration { return heartbeatInterval }),
		kgo.OnPartitionsAssigned(become(true)), kgo.OnPartitionsRevoked(become(false)),
		kgo.OnPartitionsLost(become(false)), kgo.DisableClientMetrics())
	if err == nil {
		m.client.PauseFetchTopics(r.id)
	}
	return m, err
}

func (m *member) leave(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), backoff.Max)
	defer cancel()
	_ = m.client.LeaveGroupContext(ctx) // Otherwise the session times out.
	m.abandon()
	m.client.Close()
}

// confirm asks the coordinator whether the member still belongs to the group. An instance that was
// frozen would otherwise fence its successor.
func (m *member) confirm(ctx context.Context, group string) error {
	request := kmsg.HeartbeatRequest{Group: group}
	request.MemberID, request.Generation = m.client.GroupMetadata()
	response, err := request.RequestWith(ctx, m.client)
	if err != nil || response.ErrorCode == kerr.RebalanceInProgress.Code {
		return err
	}
	return service.Refused("stay active in group", group, response.ErrorCode, nil)
}

// standBy waits until the member is active, and keeps v up to date.
func (r *route) standBy(ctx context.Context, m *member, v *view) error {
	for earlier := *v; !m.isActive.Load() || len(r.views) > 0; earlier = *v {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-m.changed:
		case later := <-r.views:
			if err := v.update(later); err != nil {
				return err
			}
			r.notePositions(earlier.written[r.id])
			if p, old := v.written[r.id], earlier.written[r.id]; old.err == nil &&
				(p.isMissing() || p.err == nil && p.id != old.id) {
				return errRejoin
			}
			if !m.isActive.Load() {
				r.checkStandby(ctx, m, v.source.cluster)
			}
		}
	}
	return nil
}

// checkStandby reports the instance as a standby only if another one does its work.
func (r *route) checkStandby(ctx context.Context, m *member, sourceCluster string) {
	//nolint:staticcheck // Without a context, the poll does not wait.
	err := m.client.PollFetches(nil).Err()
	sources, isStable := sourcesOf(ctx, r.to, r.id)
	switch {
	case err != nil:
		r.report(ctx, fmt.Errorf("target: cannot join group %s: %w", r.id, err))
	case slices.ContainsFunc(sources, func(id string) bool { return id != sourceCluster }):
		r.report(ctx, errors.New("another relay has this route and this --name, but reads another "+
			"cluster; give each source cluster its own --name"))
	case isStable && len(sources) > 1 && !m.isActive.Load():
		r.status.become(Standby)
	}
}

// sourcesOf returns the source cluster of each member of a route's group, or none after a failure.
func sourcesOf(ctx context.Context, c *kgo.Client, group string) (all []string, isStable bool) {
	ctx, cancel := context.WithTimeout(ctx, backoff.Max)
	defer cancel()
	groups, _ := kadm.NewClient(c).DescribeGroups(ctx, group)
	for _, m := range groups[group].Members {
		all = append(all, strings.TrimPrefix(m.ClientID, memberPrefix))
	}
	return all, groups[group].State == "Stable"
}

// checkReverse refuses to run while another relay copies the target back into the source. Each has
// joined its group before this check, so at least one of them sees the other.
func (r *route) checkReverse(ctx context.Context, targetCluster string) error {
	reverse := Route{r.Target, r.Source}
	sources, _ := sourcesOf(ctx, r.from, reverse.ID(r.o.Name))
	if slices.Contains(sources, targetCluster) {
		return fmt.Errorf("another relay copies %s in the opposite direction, so the records would "+
			"circle forever; let producers write to a topic of their own", reverse)
	}
	return nil
}
