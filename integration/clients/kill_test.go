package clients

import (
	"flag"
	"fmt"
	"testing"
)

var mayKill = flag.Bool("clients.kills", false,
	"request broker kills on standard output, and read the address of a live broker from standard input")

// role selects the broker to kill.
type role string

const (
	metadataLeader         role = "metadata"
	partitionLeader        role = "leader" // of partition 0
	groupCoordinator       role = "group"
	transactionCoordinator role = "transaction"
)

// kill asks the driver in integration/faults to kill the broker that has the role, and returns
// after the failover. The broker stays down until the next request. topic also serves as the group
// ID and the transactional ID. Without -clients.kills, kill does nothing.
//
// With -clients.kills the tests run one at a time. Each test sees only its own kills, and can still
// treat any error as a failure.
func kill(t *testing.T, r role, topic string) {
	t.Helper()
	askDriver(t, "kill "+string(r)+" "+topic)
}

// reviveBroker restarts the dead broker. That takes seconds, so calling it early makes the next
// kill faster.
func reviveBroker(t *testing.T) {
	t.Helper()
	askDriver(t, "revive")
}

func askDriver(t *testing.T, request string) {
	t.Helper()
	if !*mayKill {
		return
	}
	fmt.Println("please", request)
	if _, err := fmt.Scanln(bootstrap); err != nil {
		t.Fatalf("%s: %v", request, err)
	}
}
