package clients

import (
	"flag"
	"fmt"
	"testing"
)

var mayKill = flag.Bool("clients.kills", false,
	"ask on standard output for the death of brokers; standard input answers with the address of one that lives")

// role is what a broker is killed for.
type role string

const (
	metadataLeader         role = "metadata"
	partitionLeader        role = "leader" // of partition 0
	groupCoordinator       role = "group"
	transactionCoordinator role = "transaction"
)

// kill has the broker killed that holds a role, and returns when the others have taken over. It stays dead until the
// next one dies. The topic names group and transactional id, too. Without -clients.kills nothing happens.
//
// With kills one test runs at a time, so each meets only those that it asks for, and may still fail on any error.
func kill(t *testing.T, r role, topic string) {
	t.Helper()
	askFor(t, "kill "+string(r)+" "+topic)
}

// mend brings the dead broker back now. That takes seconds, which the next kill then does not.
func mend(t *testing.T) {
	t.Helper()
	askFor(t, "mend")
}

func askFor(t *testing.T, wish string) {
	t.Helper()
	if !*mayKill {
		return
	}
	fmt.Println("please", wish)
	if _, err := fmt.Scanln(bootstrap); err != nil {
		t.Fatalf("%s: %v", wish, err)
	}
}
