package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// TestListsAfterBrokerFailure kills a coordinator. As soon as Metadata omits the dead broker, the
// other brokers together must list all groups and transactional IDs, or one of them must report
// that it is loading.
func TestListsAfterBrokerFailure(t *testing.T) {
	harness.Parallel(t)
	const ids = 12
	c := harness.StartCluster(t, 3)
	ctx, client := testContext(t), newClient(t, c.Broker(1).Addr())
	topic, offsets := createTopic(t, c.Broker(1).Addr(), 1), kadm.Offsets{}
	offsets.AddOffset(topic, 0, 1, -1)
	for i := range ids {
		id := fmt.Sprint("id", i)
		if err := harness.Eventually(testenv.Patience, func() error {
			if err := kadm.NewClient(client).CommitAllOffsets(ctx, id, offsets); err != nil {
				return err
			}
			got, err := (&kmsg.InitProducerIDRequest{
				TransactionalID: &id, TransactionTimeoutMillis: 1000, ProducerID: -1, ProducerEpoch: -1,
			}).RequestWith(ctx, client)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(got.ErrorCode)
		}); err != nil {
			t.Fatal(err)
		}
	}
	c.AwaitInSync()
	dead := c.Coordinator(harness.GroupCoordinator, "id0")
	one, other := c.Broker(dead%3+1), c.Broker((dead+1)%3+1)
	c.Broker(dead).Kill()
	// The loop does not sleep, because an incomplete list would be visible for only a few
	// milliseconds.
	for began := time.Now(); time.Since(began) < testenv.Patience; {
		if listsBroker(t, one, dead) || listsBroker(t, other, dead) {
			continue
		}
		// Query the first broker twice, in case it has become a coordinator in between.
		if names, isLoading := listedBy(t, one, other, one); !isLoading {
			if len(names) != 2*ids {
				t.Errorf("%d of %d are listed, without an error: %v", len(names), 2*ids, names)
			}
			return
		}
	}
	t.Error("the brokers do not stop loading")
}

func listsBroker(t *testing.T, s *harness.Server, node int32) bool {
	t.Helper()
	return slices.ContainsFunc(requestAt[*kmsg.MetadataResponse](t, s, &kmsg.MetadataRequest{Version: 9}).Brokers,
		func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == node })
}

// listedBy returns the groups and transactional IDs that the brokers list, and whether any broker
// is still loading.
func listedBy(t *testing.T, brokers ...*harness.Server) (names map[string]bool, isLoading bool) {
	t.Helper()
	names = map[string]bool{}
	for _, s := range brokers {
		groups := requestAt[*kmsg.ListGroupsResponse](t, s, &kmsg.ListGroupsRequest{})
		txns := requestAt[*kmsg.ListTransactionsResponse](t, s, &kmsg.ListTransactionsRequest{})
		for _, code := range []int16{groups.ErrorCode, txns.ErrorCode} {
			if code != 0 {
				wantCode(t, "list", code, kerr.CoordinatorLoadInProgress)
				isLoading = true
			}
		}
		for _, g := range groups.Groups {
			names["group "+g.Group] = true
		}
		for _, x := range txns.TransactionStates {
			names["transaction "+x.TransactionalID] = true
		}
	}
	return names, isLoading
}
