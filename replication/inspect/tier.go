package inspect

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// checkTier checks that the remote records reach the local log. It must run after the log was read,
// because a running server records an upload before it deletes the local records.
func (v *partitionVerification) checkTier(local log.VerifySummary) {
	fsys, path := v.o.FS, v.o.FS.PathJoin(v.dir, datadir.Tier)
	// A running server writes the copy last, so reading it first never finds it ahead.
	second, secondErr := v.readTier(datadir.TierCopy)
	first, err := v.readTier(datadir.Tier)
	if secondErr != nil {
		v.report(log.SeverityDerived, fsys.PathJoin(v.dir, datadir.TierCopy), 0, secondErr)
	}
	s := tier.Newer(first, second)
	isLost := s.Area == "" && s.Generation < v.o.TierGeneration && local.Start > 0
	hasHole := s.Area != "" && s.Next() < local.Start
	switch {
	case err != nil && s == tier.State{}:
		v.report(log.SeverityCorrupt, path, 0, fmt.Errorf("%w; %s", err, tierAdvice))
	case err == nil && s == first && !isLost && !hasHole:
	case isBroker(fsys, fsys.PathJoin(v.dir, "..", "..")): // It has the state in its Raft log.
	case isLost:
		v.report(log.SeverityCorrupt, path, 0, fmt.Errorf("the file is missing or outdated, so the "+
			"remote records below offset %d are unknown; %s", local.Start, tierAdvice))
	case hasHole:
		v.report(log.SeverityCorrupt, path, 0, fmt.Errorf("the remote records end at offset %d, but the "+
			"local log starts at %d; %s", s.Next(), local.Start, tierAdvice))
	default:
		v.report(log.SeverityDerived, path, 0,
			cmp.Or(err, errors.New("the file is missing, or older than "+datadir.TierCopy)))
	}
}

const tierAdvice = "put the file back, or set " + metadata.ConfigRemoteTakeover +
	"=true on the topic"

func (v *partitionVerification) readTier(name string) (tier.State, error) {
	s, err := datadir.ReadTierFile(v.o.FS, v.o.FS.PathJoin(v.dir, name))
	if corrupt, ok := errors.AsType[*log.CorruptError](err); ok {
		err = corrupt.Err
	}
	return s, err
}

// tierGeneration returns PartitionVerifyOptions.TierGeneration for a topic, which may be nil.
func tierGeneration(t *metadata.Topic) int64 {
	if t == nil || !t.Config.Remote.IsEnabled {
		return 0
	}
	return t.RemoteGeneration
}
