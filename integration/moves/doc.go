// Package moves tests the commands that drain and remove brokers and move replicas, with real
// processes under the load of package workload.
//
// TestGrowAndShrink grows three brokers to five and shrinks them to a different three, while it
// kills brokers and commands at random. A seed reproduces its choices, but not their timing. These
// flags make it longer:
//
//	go test ./integration/moves -v -run GrowAndShrink -timeout 1h -moves.rounds 5 -moves.kills 4
//
// The tests named TestRecovery follow the manual's recovery procedures.
//
// TestRollback and TestReleasedRemindersAreSortedAndDelivered each build a release from the Git
// history, and are skipped in a clone that lacks its commit.
package moves
