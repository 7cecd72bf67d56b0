package process

const (
	// gcPercentDefault is the Go runtime's GOGC, and gcPercentMax the most that steadyGCPercent sets.
	gcPercentDefault, gcPercentMax = 100, 300
	// steadyGarbageBytes is how much garbage a small heap may collect between two collections.
	steadyGarbageBytes = 32 << 20
	// A load is steady if it allocates between these amounts in one adjustInterval. Under a heavier
	// load the live heap can grow faster than the adjustments follow it.
	steadyBytesMin, steadyBytesMax = 1 << 20, 32 << 20
)

// steadyGCPercent returns the GOGC for a live heap and the bytes allocated since the last sample.
//
// By default, a server with 8 MB of live heap and 1,000 requests a second collects every second.
// Each collection delays the requests of a few milliseconds, and in a cluster those of all brokers
// add up to more than one request in a hundred. A large heap is collected rarely anyway.
func steadyGCPercent(live, allocated int64) int {
	if allocated < steadyBytesMin || allocated > steadyBytesMax {
		return gcPercentDefault
	}
	return int(min(max(100*steadyGarbageBytes/max(live, 1), gcPercentDefault), gcPercentMax))
}
