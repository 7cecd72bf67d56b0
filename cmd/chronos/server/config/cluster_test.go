package config

import (
	"strings"
	"testing"
)

// TestOnlyBrokersRejectPeriodicFsync checks the flags of each fsync mode with and without a
// cluster. Raft requires a write to be durable before it is acknowledged.
func TestOnlyBrokersRejectPeriodicFsync(t *testing.T) {
	for _, mode := range []string{"batch", "every_event", "periodic"} {
		for _, isBroker := range []bool{false, true} {
			args := []string{"--fsync-mode", mode}
			if isBroker {
				args = append(args, "--peer-addr", "127.0.0.1:9093")
			}
			c, err := configure(t, args, nil)
			if err != nil {
				t.Fatalf("%v: %v", args, err)
			}
			err = c.Check()
			if !isBroker || mode != "periodic" {
				if err != nil {
					t.Errorf("%v: %v", args, err)
				}
			} else if err == nil || !strings.Contains(err.Error(), "--fsync-mode periodic could lose") {
				t.Errorf("%v: got error %v, want a rejection of the fsync mode", args, err)
			}
		}
	}
}
