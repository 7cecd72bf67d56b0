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

func TestABrokerNeedNotBeInPeers(t *testing.T) {
	for flags, want := range map[string]string{
		"--peer-addr 127.0.0.1:4":                                "",
		"--peer-addr 0.0.0.0:9093 --advertised-peer-addr d:9093": "",
		"--peer-addr 0.0.0.0:9093":                               "set --advertised-peer-addr",
		"--peer-addr 127.0.0.1:2":                                "address 127.0.0.1:2 with another ID than its --node-id 4",
	} {
		c, err := configure(t, strings.Fields(flags+" --node-id 4 --peers 1@127.0.0.1:1,2@127.0.0.1:2"), nil)
		if err != nil {
			t.Fatalf("%s: %v", flags, err)
		}
		if err := c.Check(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got error %v, want %q", flags, err, want)
		}
	}
}
