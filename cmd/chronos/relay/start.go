package relay

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
)

// This file decides where a route goes on if its position is missing, or belongs to another target.

// errPartnerIsNew keeps a new inbound route from filling the source of its new partner, which could
// then not tell itself from a route that has lost its position.
var errPartnerIsNew = errors.New("the route back to Kafka has not stored its first position yet")

// resumeCode changes with each use, and with each position topic that has no position.
func (s *session) resumeCode() string {
	if id := s.w.topics[s.id].id; s.position.Format == 0 {
		return fmt.Sprint(s.digest(), "-0", binary.BigEndian.Uint32(id[len(id)-4:]))
	}
	return fmt.Sprint(s.digest(), "-", s.position.Resumed+1)
}

// withRemedy completes the message of a gap or of a replaced topic.
func (s *session) withRemedy(err error) error {
	return fmt.Errorf("%w, restart all instances with --resume %s", err, s.resumeCode())
}

// notePositions remembers that the position topic has been replaced while this instance ran.
func (r *route) notePositions(t topic) {
	if t.err == nil {
		r.hasLostPositions = r.hasLostPositions || r.positionsID != [16]byte{} && r.positionsID != t.id
		r.positionsID = t.id
	}
}

// fit returns the position with which the session goes on, or else the problem for which it waits.
func (s *session) fit(ctx context.Context, source topic, resumes bool) (_ position, problem error) {
	target := s.w.topics[s.Target].identity().Topic
	isNew, isReplaced := s.position.Format == 0, s.position.hasOtherTarget(target)
	if isNew && (!resumes || s.o.Start == nil) {
		if err := s.checkNew(ctx); err != nil {
			return s.position, err
		}
	}
	if isReplaced && !resumes {
		return s.position, s.withRemedy(fmt.Errorf("topic %s was restored or created again, and may lack "+
			"what was copied; to go on at the position, or at a --start before its backup", s.Target))
	}
	next, err := s.position.fit(source, resumes)
	if err != nil {
		return next, s.withRemedy(err)
	}
	next.Target = target
	if s.o.Start != nil && (isNew || isReplaced || s.position.hasOtherSource(source)) {
		next.Marks, err = s.marksAt(ctx, *s.o.Start, len(source.leaders))
	}
	return next, err
}

// checkNew fails if a route without a position may have lost it. A single route has always begun
// beside any records, so it doubts only if it has seen another position topic.
func (s *session) checkNew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	inSource, inTarget, err := s.haveRecords(ctx)
	if err != nil {
		return fmt.Errorf("cannot tell whether the route is new: %w", err)
	}
	doubt := ""
	if inTarget && (s.o.side != alone || s.hasLostPositions) {
		doubt = s.Target + " has records too"
	} else if s.o.side == inbound {
		back := s.partnerPosition(ctx)
		if back.Format == 0 {
			return errPartnerIsNew
		} else if back.Resumed > 0 || back.hasOtherSource(s.w.topics[s.Target]) {
			doubt = "Kafka has had deliveries from an earlier " + s.Target
		}
	}
	if inSource && doubt != "" {
		return s.withRemedy(fmt.Errorf("topic %s has no position, but %s has records that the relay may "+
			"have copied before, and %s; to begin at --start earliest, latest or a time", s.id, s.Source, doubt))
	} else if inSource && inTarget && s.o.Start == nil {
		s.logger.Warn("the route is new, and copies its source from the start to a target that has records")
	}
	return nil
}

func (s *session) haveRecords(ctx context.Context) (inSource, inTarget bool, _ error) {
	from := kadm.NewClient(s.from)
	starts, startsErr := from.ListStartOffsets(ctx, s.Source)
	ends, endsErr := from.ListEndOffsets(ctx, s.Source)
	written, err := kadm.NewClient(s.to).ListEndOffsets(ctx, s.Target)
	ends.Each(func(end kadm.ListedOffset) {
		inSource = inSource || end.Offset > starts[s.Source][end.Partition].Offset
	})
	written.Each(func(end kadm.ListedOffset) {
		inTarget = inTarget || end.Offset > 0 || s.first[end.Partition].HasScheduled
	})
	err = cmp.Or(startsErr, endsErr, err, starts.Error(), ends.Error(), written.Error())
	return inSource, inTarget, err
}

// partnerPosition returns the zero value if there is none, or if it cannot be read.
func (s *session) partnerPosition(ctx context.Context) (none position) {
	name := s.o.partner.ID(s.o.Name)
	t := describe(ctx, s.from, name)[name]
	ends, _ := kadm.NewClient(s.from).ListCommittedOffsets(ctx, name)
	end := ends[name][0].Offset
	if t.err != nil || end <= 0 {
		return none
	}
	p, err := readPosition(ctx, link{broker(s.from, t.leaders[0].broker), name, t}, end-1)
	if err != nil {
		return none
	}
	return p
}

// marksAt returns the marks for Options.Start.
func (s *session) marksAt(ctx context.Context, start int64, partitions int) ([]mark, error) {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	from := kadm.NewClient(s.from)
	// An open transaction's records are still to come, whatever their time.
	stable, err := from.ListCommittedOffsets(ctx, s.Source)
	found := stable
	if err == nil && start >= 0 {
		found, err = from.ListOffsetsAfterMilli(ctx, start, s.Source)
	}
	err = cmp.Or(err, stable.Error(), found.Error())
	if err != nil || min(len(found[s.Source]), len(stable[s.Source])) < partitions {
		return nil, fmt.Errorf("cannot find the offsets of --start in %s: %w", s.Source,
			cmp.Or(err, errNoWitness))
	}
	marks := make([]mark, partitions)
	for i := range marks {
		marks[i] = markAt(min(found[s.Source][int32(i)].Offset, stable[s.Source][int32(i)].Offset))
		if start == service.Earliest {
			marks[i] = markAt(start)
		}
	}
	return marks, nil
}
