package main

import "slices"

// scenarios returns all scenarios in the order in which they run.
func scenarios() []scenario {
	return slices.Concat(stalls(), unread(), bombs(), connections(), state(), topics(), duplicates(),
		[]scenario{oddNames(), falseCounts(), brokenBatches()}, web(), logins(),
		[]scenario{partitionsScenario()})
}
