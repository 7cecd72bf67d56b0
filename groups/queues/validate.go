package queues

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// validateRequest checks requests from other brokers whose contents a coordinator stores. A state
// with a negative offset could be written but not loaded again. A share.State validates itself when
// it is decoded.
func validateRequest[Q any](q *envelope[Q]) (err error) {
	if q.Q == nil {
		return fmt.Errorf("%w: the request is empty", ErrRefused)
	}
	switch q := any(q.Q).(type) {
	case *share.Exchange:
		for _, c := range q.Claims {
			err = cmp.Or(err, validStart(c.Partition, c.Start))
		}
		if q.Flow != nil {
			err = cmp.Or(err, q.Flow.Validate())
		}
	case *[]groups.ShareStart:
		for _, s := range *q {
			err = cmp.Or(err, validStart(s.Partition, s.Offset))
		}
	case *[]visit:
		for _, v := range *q {
			if v.Group == "" || len(v.Group) > math.MaxInt16 {
				return fmt.Errorf("%w: it has %d bytes", groups.ErrInvalidGroupID, len(v.Group))
			}
		}
	case *changeJobsRequest:
		if len(q.Offsets) > BulkMax || !slices.IsSorted(q.Offsets) {
			return fmt.Errorf("%w: the offsets are too many, or not in order", ErrRefused)
		}
	case *redrivenRequest:
		err = cmp.Or(metadata.ValidTopicName(q.Topic), validStart(q.Partition, q.Next))
	case *redrivesRequest:
		err = cmp.Or(metadata.ValidTopicName(q.Topic), validStart(q.Partition, 0))
	}
	return err
}

func validStart(p share.Partition, offset batch.Offset) error {
	if p.Index < 0 || offset < 0 {
		return fmt.Errorf("%w: invalid offset %d or partition %d", ErrRefused, offset, p.Index)
	}
	return nil
}
