package integration

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func TestFindCoordinatorCreatesTheOffsetsTopic(t *testing.T) {
	harness.Parallel(t)
	admin := kadm.NewClient(newClient(t, harness.Start(t, harness.Options{}).Addr()))
	if err := admin.FindGroupCoordinators(testContext(t), "billing").Error(); err != nil {
		t.Fatal(err)
	}
	topics, err := admin.ListTopicsWithInternal(testContext(t))
	if err != nil || !topics["__consumer_offsets"].IsInternal {
		t.Errorf("the topics are %v, %v", topics.Names(), err)
	}
}
