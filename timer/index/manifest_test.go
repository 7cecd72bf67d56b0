package index

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chronosdb/chronosdb/log/vfs"
)

func TestAFlippedBitInTheManifestNeverLeavesAnOlderIndex(t *testing.T) {
	const dir = "/index"
	disk := vfs.NewCrash(1)
	for _, a := range []Applied{{Staging: 1}, {Staging: 2}} {
		ix, err := Open(disk, dir, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(ix.Apply(1, &Change{Applied: &a}), ix.Close()); err != nil {
			t.Fatal(err)
		}
	}
	found, err := pebble.Peek(dir, disk)
	if err != nil {
		t.Fatal(err)
	}
	manifest, err := disk.ReadFile(found.ManifestFilename)
	if err != nil {
		t.Fatal(err)
	}
	for position := range manifest {
		flipped := disk.CrashClone(1, nil)
		if err := flipped.FlipBit(found.ManifestFilename, int64(position), position%8); err != nil {
			t.Fatal(err)
		}
		ix, err := Open(flipped, dir, nil)
		if err != nil {
			t.Fatalf("byte %d: %v", position, err)
		}
		a, isThere, err := ix.Load(1)
		if err = errors.Join(err, ix.Close()); err != nil || isThere && a.Staging != 2 {
			t.Fatalf("byte %d: the index has %+v, %v", position, a, err)
		}
	}
}
