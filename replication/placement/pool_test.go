package placement

import (
	"fmt"
	"hash/crc32"
	"testing"
)

// The checksum is that of the pools with which version 0.5.0 restores a cluster.
func TestRestoredGroupsNeverChange(t *testing.T) {
	var all []Group
	for n := 1; n <= 12; n++ {
		for _, replicas := range []int{1, 3, 5} {
			all = append(all, RestoredGroups(replicas, cluster(n, 0), uint32(replicas)<<16)...)
		}
	}
	equal(t, "checksum", crc32.ChecksumIEEE(fmt.Append(nil, all)), 3819686294)
}
