package relay

import (
	"context"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// A target that waits needs the source's append times: delays count from them, and they order an
// ID's operations across partitions. This file makes the source record them.

const logAppendTime = "LogAppendTime"

// requireAppendTimes sets the source's timestamp type, or else reports the problem and returns
// errRenew. A config that cannot be read gets the benefit of the doubt, unless hasSeenOthers says
// that a record lacks its append time.
func (r *route) requireAppendTimes(ctx context.Context, hasSeenOthers bool) error {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	const name = metadata.ConfigTimestampType
	found, err := configs.Query{Kind: configs.Topic, Keys: []string{name}}.Get(ctx, r.from, r.Source)
	if err != nil && !hasSeenOthers {
		return nil
	}
	if err == nil && found[name].Text != logAppendTime {
		set := map[string]*string{name: new(logAppendTime)}
		change := configs.Change{Kind: configs.Topic, Name: r.Source, Set: set}
		if err = configs.Alter(ctx, r.from, false, change); err == nil {
			r.logger.Info("the source now has append times", zap.String(name, logAppendTime))
		}
	}
	if err == nil {
		r.status.set(about{subject: aboutOrder}, nil)
		return nil
	}
	r.status.set(about{subject: aboutOrder}, fmt.Errorf("source: topic %s needs %s=%s, or "+
		"cancellations can lose; allow the relay AlterConfigs on it, or set that config and allow "+
		"DescribeConfigs: %w", r.Source, name, logAppendTime, err))
	return errRenew
}

// lacksAppendTime reports whether a record to be copied has its producer's timestamp.
func (r *record) lacksAppendTime() bool { return !r.hasAppendTime && !r.isSkipped }
