package relay

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/task"
)

// refusedInterval is the pause after the source has refused the offsets, and has logged that.
const refusedInterval = 5 * time.Minute

// publishOffsets commits each new position to the route's group in the source, until g stops. The
// offsets only let dashboards show the lag, and nothing reads them back.
func (s *session) publishOffsets(g *task.Group) {
	var published *position
	for pause := watchInterval; task.Sleep(s.o.Clock, pause, g.Done()); {
		pause = watchInterval
		at := s.verified()
		if at == nil || published != nil && at.hasMarksOf(published) {
			continue
		}
		err := s.commitOffsets(g.Context(), at)
		if code, isAnswer := errors.AsType[*kerr.Error](err); isAnswer && !code.Retriable {
			s.logger.Info("the source shows no lag for the route", zap.String("group", s.id), zap.Error(err))
			pause = refusedInterval
		} else if err == nil {
			published = at
		}
	}
}

func (s *session) commitOffsets(ctx context.Context, at *position) error {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	var offsets kadm.Offsets
	for i, m := range at.Marks {
		if m.Next >= 0 {
			offsets.AddOffset(s.Source, int32(i), m.Next, -1)
		}
	}
	if len(offsets) == 0 {
		return nil
	}
	responses, err := kadm.NewClient(s.from).CommitOffsets(ctx, s.id, offsets)
	return cmp.Or(err, responses.Error())
}
