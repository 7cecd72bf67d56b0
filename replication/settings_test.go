package replication

import (
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestGroupConfigs(t *testing.T) {
	n := startNode(t)
	change := func(timeout string, validateOnly bool) error {
		return n.ChangeGroupConfigs("g", func(map[string]string) (map[string]*string, error) {
			return map[string]*string{metadata.ConfigConsumerSessionTimeout: &timeout}, nil
		}, validateOnly)
	}
	want := func(ms int64) {
		t.Helper()
		if got := n.GroupConfig("g"); got != (metadata.GroupConfig{SessionTimeoutMs: ms, HeartbeatIntervalMs: 5000}) {
			t.Fatalf("the group has %+v, want a session timeout of %d ms", got, ms)
		}
	}
	if err := change("50000", true); err != nil {
		t.Fatal(err)
	}
	want(45_000)
	if err := change("50000", false); err != nil {
		t.Fatal(err)
	}
	want(50_000)
	for _, validateOnly := range []bool{true, false} {
		if err := change("60001", validateOnly); !errors.Is(err, metadata.ErrInvalidConfig) {
			t.Fatalf("beyond the server's bounds: %v", err)
		}
	}
	n.powerCut()
	want(50_000)
}
