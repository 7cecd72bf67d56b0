package replication

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// withoutRun returns a data object as version 0.4.0 has written it.
func withoutRun(key string, data []byte) (string, []byte) {
	data = append(slices.Clone(data[:bytes.LastIndex(data, []byte(`,"run"`))]), '}')
	sum := sha256.Sum256(data[bytes.LastIndex(data, []byte(`{"blocks"`)):])
	return fmt.Sprintf("%s-%x.data", key[:strings.LastIndex(key, "-")], sum[:16]), data
}

// The other history's only round has the offsets 20 to 23, which both share, and then an object of its own.
func TestTierKeepsAForeignRoundThatWasPartlyAway(t *testing.T) {
	for _, accident := range []string{"manifests", "object", "object of 0.4.0", "damaged object"} {
		t.Run(accident, func(t *testing.T) {
			n := startTierNode(t)
			n.archive(20)
			n.set(metadata.ConfigRemoteTakeover, "true")
			n.write(4)
			toMonday, common := n.copyDirectory(), n.bucket.Keys("")
			n.archive(2)
			abandoned, key := n.sent[24:], n.objectAt(24)
			object := slices.Clone(n.bucket.Peek(key))
			for _, list := range n.bucket.Keys(".manifest") {
				if !slices.Contains(common, list) {
					n.bucket.Poke(list, nil)
				}
			}
			toMonday()
			n.write(10)
			n.restart()
			if accident == "manifests" {
				n.deleteBelow(34, 34)
			} else {
				n.bucket.Poke(key, nil)
			}
			n.archive(10)
			if accident == "object of 0.4.0" {
				key, object = withoutRun(key, object)
			}
			if accident == "damaged object" {
				object[20]++
			} else {
				n.deleteBelow(44, 44)
			}
			n.bucket.Poke(key, object)
			n.runJobs()
			n.wantStored(abandoned, true)
			n.wantCleanupProblem("only copy")
		})
	}
}

// The round is the original's, so the copy does not know its run. Neither would it that of version 0.5.0.
func TestTierDeletesAFailedRoundThatItHasCompared(t *testing.T) {
	n := startTierNode(t)
	n.write(40)
	toCopy := n.copyDirectory()
	n.interruptUpload(".manifest")
	n.clock.Advance(tierDelay)
	toCopy()
	n.spill(0)
	n.deleteBelow(40, 40)
	n.restart()
	n.runJobs()
	n.wantStored(n.sent, false)
	n.wantCleanupProblem("")
}
