package journal

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestEveryFlipInTheLastRecordIsNoticed covers every position of the last record, in new and
// recycled files. Records of an earlier generation must not be mistaken for torn records.
func TestEveryFlipInTheLastRecordIsNoticed(t *testing.T) {
	fs := newFS(t, 1)
	j := start(t, testOptions(fs))
	mayHaveLost := func(fs *vfs.Crash, log string) bool {
		again, err := Open(testOptions(fs))
		return err != nil || again.MayHaveLostLastWrite(log)
	}
	for i := range int64(30) {
		e := entry("a", i*10, 8)
		sequence, err := j.Commit([]Entry{e})
		must(t, err)
		j.Release(sequence - 1)
		if mayHaveLost(fs.CrashClone(1, nil), "a") {
			t.Fatalf("record %d is intact, and counts as torn", sequence)
		}
		f := j.commit.current
		for at := range int64(recordHeaderBytes + e.encodedBytes()) {
			flipped := fs.CrashClone(1, nil)
			file, err := flipped.OpenLog(f.path)
			must(t, err)
			b, pos := make([]byte, 1), f.pos-blockBytes+at
			_, err = file.ReadAt(b, pos)
			must(t, err)
			b[0] ^= 1 << (at % 8)
			_, err = file.WriteAt(b, pos)
			must(t, err)
			if !mayHaveLost(flipped, "any other") {
				t.Fatalf("a flip in byte %d of record %d is not noticed", at, sequence)
			}
		}
	}
	_, err := j.Commit([]Entry{{Kind: Ref, Log: "b", Length: 5}})
	must(t, err)
	if !mayHaveLost(fs.CrashClone(1, nil), "b") || mayHaveLost(fs.CrashClone(1, nil), "a") {
		t.Error("a reference in the last record must count for its own log, and for no other")
	}
}
