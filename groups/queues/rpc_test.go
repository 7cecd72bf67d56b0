package queues

import (
	"testing"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/share"
)

func refuses[Q, A any](c Call[Q, A], q *Q) bool {
	return c.method().CheckRequest(&envelope[Q]{Q: q}) != nil
}

func TestRequestsThatCouldNotBeLoadedAgainAreRefused(t *testing.T) {
	for i, isRight := range []bool{
		refuses(exchangeCall, nil),
		refuses(exchangeCall, &share.Exchange{Claims: []share.Claim{{Start: -1}}}),
		!refuses(exchangeCall, &share.Exchange{Claims: []share.Claim{{}}}),
		refuses(resetCall, &[]groups.ShareStart{{Offset: -1}}),
		refuses(resetCall, &[]groups.ShareStart{{Partition: share.Partition{Index: -1}}}),
		refuses(resetAsCall, &resetRequest{Starts: []groups.ShareStart{{Offset: -1}}}),
		refuses(visitCall, &[]visit{{}}),
		!refuses(visitCall, &[]visit{{Group: "g"}}),
	} {
		if !isRight {
			t.Errorf("case %d", i)
		}
	}
}
