package relay

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
)

const (
	// The position topic has records with these keys. A session begins with a barrier.
	positionKey, barrierKey = "position", "barrier"
	positionFormat          = 1
	// The search for the position reads this many offsets, and then this many times as many.
	searchFactor = 16
)

// identity changes when a topic is created again, or its cluster is restored.
type identity struct {
	Cluster string `json:"cluster"`
	Topic   string `json:"topic"`
}

// mark is the place up to which one partition of the source is copied.
type mark struct {
	Next int64 `json:"next"`
	// Epoch and Sum are the leader epoch and the checksum of the record before Next, or -1 and 0.
	Epoch int32  `json:"epoch"`
	Sum   uint32 `json:"sum"`
}

// markAt returns a mark that knows nothing about the record before it.
func markAt(offset int64) mark { return mark{Next: offset, Epoch: -1} }

// position is the progress of a route, as it is stored in the target.
type position struct {
	Format int      `json:"format"`
	Source identity `json:"source"`
	// Target is the ID of the target topic. Version 0.5.0 ignores and omits it. A restore of the whole
	// cluster keeps that ID, and restores the position with it.
	Target string `json:"target,omitempty"`
	// Resumed counts the uses of --resume, so that each of its codes works once.
	Resumed int    `json:"resumed"`
	Marks   []mark `json:"partitions"`
}

// hasOtherTarget reports whether the position was stored for another topic than the one with id.
func (p position) hasOtherTarget(id string) bool {
	none := topic{}.identity().Topic
	return p.Target != id && p.Target != "" && p.Target != none && id != none
}

// hasOtherSource reports whether the position was stored for another topic than source.
func (p position) hasOtherSource(source topic) bool {
	now, hadNoID := source.identity(), p.Source.Topic == topic{}.identity().Topic
	return p.Source.Topic != now.Topic && (!hadNoID || p.Source.Cluster != now.Cluster)
}

func (p position) hasMarksOf(other *position) bool { return slices.Equal(p.Marks, other.Marks) }

// fit adapts a position to the source as it is now. It fails if the source was replaced, unless the
// operator has agreed to resume.
func (p position) fit(source topic, resumes bool) (position, error) {
	now, partitions, first := source.identity(), len(source.leaders), int64(0)
	isNew := p.hasOtherSource(source)
	switch {
	case p.Format == 0 || isNew && resumes:
		p.Marks, first = nil, service.Earliest
	case resumes:
		p.Marks = p.Marks[:min(len(p.Marks), partitions)]
	case isNew:
		return p, errors.New("the source topic was restored or created again, or belongs to another " +
			"cluster, which needs its own --name; to copy it from its first record, or from --start")
	case p.Source.Cluster != now.Cluster || partitions < len(p.Marks):
		return p, errors.New("the source was restored, and may lack or repeat records; to go on")
	}
	added := slices.Repeat([]mark{markAt(first)}, partitions-len(p.Marks))
	p.Format, p.Source, p.Marks = positionFormat, now, slices.Concat(p.Marks, added)
	return p, nil
}

// readPosition returns the last committed position up to a barrier, or the zero value if there is
// none. Reading the barrier proves that the broker has every earlier transaction.
func readPosition(ctx context.Context, l link, barrier int64) (p position, _ error) {
	size := fetchSize{routeBytesMin, routeBytesMin, fetchWait}
	starts, err := l.offsets(ctx, []*cursor{{}}, service.Earliest)
	start, ok := starts[0]
	if err != nil || !ok {
		return p, errors.Join(err, kerr.OffsetNotAvailable)
	}
	var value []byte
	// Even the first barrier is read, so that a missing ACL shows now and not at a takeover.
	for span, from := int64(1), barrier+1; value == nil && from > start; {
		span *= searchFactor
		from = max(start, barrier-span)
		for c := (&cursor{mark: markAt(from)}); c.Next <= barrier; {
			_, err := l.fetch(ctx, []*cursor{c}, size, func(r record) error {
				if !r.isSkipped && string(r.key) == positionKey {
					value = append([]byte{}, r.value...)
				}
				return nil
			})
			if err := errors.Join(err, c.err); err != nil {
				return p, err
			}
		}
	}
	const remedy = "to begin again, delete that topic"
	switch {
	case value == nil && start > 0:
		return p, errors.New("the position was deleted; " + remedy)
	case value != nil && (json.Unmarshal(value, &p) != nil || p.Format != positionFormat):
		return p, fmt.Errorf("%.80q is corrupt, or from a newer relay; %s", value, remedy)
	}
	return p, nil
}
