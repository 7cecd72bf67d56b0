package queues

import (
	"context"
	"errors"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Settings are the configs that control which jobs a group starts, and when.
type Settings struct {
	metadata.QueueConfig
	// RateText and KeyRateText are the rate limits as they were set, or empty if there is no limit.
	RateText, KeyRateText string
	// TimeLimit and IsQueue are the results of metadata.Image.TimeLimit.
	TimeLimit time.Duration
	IsQueue   bool
}

func (n *Node) settingsOf(group string) (s Settings) {
	s.TimeLimit, s.IsQueue = n.o.Replicas.Image().TimeLimit(group)
	if g := n.o.Replicas.Image().Group(group); g != nil {
		s.QueueConfig = g.Share.Queue
		if s.Rate > 0 {
			s.RateText = g.Configs[metadata.ConfigShareRate]
		}
		if s.KeyRate > 0 {
			s.KeyRateText = g.Configs[metadata.ConfigShareKeyRate]
		}
	}
	return s
}

// IsQueue reports whether a group is a job queue. See metadata.Image.TimeLimit.
func (n *Node) IsQueue(group string) bool {
	_, isQueue := n.o.Replicas.Image().TimeLimit(group)
	return isQueue
}

// GetSettings returns a group's settings, with every change that was made before the call.
func (n *Node) GetSettings(ctx context.Context, group string) (Settings, error) {
	if err := n.checkExists(ctx, group); err != nil {
		return Settings{}, err
	}
	return n.settingsOf(group), nil
}

// ChangeSettings atomically sets configs of a group. A nil value resets a config to its default.
// Its errors include metadata.ErrInvalidConfig.
func (n *Node) ChangeSettings(
	ctx context.Context, group string, set map[string]*string,
) (Settings, error) {
	err := n.checkExists(ctx, group)
	if err == nil {
		err = n.o.Replicas.ChangeGroupConfigs(group,
			func(map[string]string) (map[string]*string, error) { return set, nil }, false)
	}
	return n.settingsOf(group), err
}

// checkExists catches a misspelled group, for which a pause would otherwise succeed and do nothing.
// A group with configs counts even before its first member, and while its coordinator is down.
func (n *Node) checkExists(ctx context.Context, group string) error {
	if err := n.peers.Sync(ctx); err != nil {
		return err
	}
	_, err := n.Starts(ctx, group)
	if n.o.Replicas.Image().Group(group) != nil && !errors.Is(err, share.ErrOtherType) {
		return nil
	}
	return err
}
