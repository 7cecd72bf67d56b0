package metadata

import (
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

func TestAppliedOffsetSurvivesBitFlip(t *testing.T) {
	fs := vfs.NewCrash(1)
	f := appliedFile{fs: fs, path: "/applied"}
	if err := errors.Join(f.write(5), f.write(6)); err != nil {
		t.Fatal(err)
	}
	for i := range int64(2 * appliedRecordBytes) {
		flipped := fs.FlipBit(f.path, appliedSlotBytes+i, 5)
		end, err := f.read()
		if err = errors.Join(flipped, err, fs.FlipBit(f.path, appliedSlotBytes+i, 5)); err != nil || end != 6 {
			t.Errorf("with byte %d flipped the end is %d, %v", i, end, err)
		}
	}
}
