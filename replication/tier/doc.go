// Package tier keeps the older records of partitions in an object store.
//
// The leader uploads committed batches as immutable data objects, lists them in a manifest, and
// then commits a State that names the manifest. Only then may local retention delete the batches.
// Any replica reads them back through a cache, without blocking. DESIGN.md has the order of writes,
// and FORMAT.md the objects.
//
//	format.go, object.go, edit.go   the objects, and how a manifest changes
//	policy.go                       what to upload, expire and collect, without I/O
//	service.go, partition.go        goroutines, and the state in memory
//	upload.go, adopt.go, shorten.go the leader's writes
//	foreign.go, candidates.go       telling this log's objects from those of another history
//	collect.go, scrub.go            deleting garbage and finding damage
//	read.go, search.go, cache.go    reads
//	reader.go, inspect.go           reads without the caches
package tier
