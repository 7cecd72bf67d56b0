package main

import (
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// TestEveryRandomTestTakesASeed checks all tests of the module. The failure of a random test
// without a seed could not be reproduced.
func TestEveryRandomTestTakesASeed(t *testing.T) {
	testenv.Slow(t)
	found, unseeded, err := find("../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range unseeded {
		t.Errorf("%s uses the global generator of math/rand/v2; use seeds.New(t) from log/base/seeds, or a flag whose name ends "+
			"in seed", test)
	}
	for _, want := range []seeded{
		{"log", "TestModel", "model.seed"},
		{"integration/simulation", "TestSchedules", "schedule.seed"},
		{"integration/simulation", "TestHistories", "explore.seed"},
		{"replication", "TestTransactionHistories", "txn.seed"},
		{"log", "TestReadPieces", sharedFlag},
	} {
		if !slices.Contains(found, want) {
			t.Errorf("%+v is missing from %v", want, found)
		}
	}
	t.Logf("%d tests take seeds: %v", len(found), found)
}
