package backup

import (
	"flag"
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

var writeFormat = flag.Bool("format.write", false, "write the store of a new format version into testdata")

// formatKey opens the stores in testdata, and protects nothing.
const formatKey = "AGE-SECRET-KEY-1NJP8344TFKN9KZFFXY3NZX2PXYF9Q5S5JPESR00YQ6DY2PEPD5KSJL5YPF"

// TestOldFormats opens a store of each format version. Their files must never change.
func TestOldFormats(t *testing.T) {
	open := func(version int) objectstore.Store {
		return objectstore.NewDir(vfs.OS(), fmt.Sprint("testdata/format", version))
	}
	w := newWorld(t)
	keys, err := ParseKeys("key", []byte(formatKey))
	w.must(err)
	l := w.orders(0)
	l.fill(2)
	l.append(1, 2, 10)
	l.append(1, 3, 10)
	l.compact(4)
	l.deleteBelow(1)
	w.logAt(logKey{partitionKey{w.image.Topic("orders").ID, 1}, 1}).fill(1)
	for version := 1; version <= formatVersion; version++ {
		if version == 2 {
			l.fill(2) // A smaller chunk is not compressed.
		}
		if *writeFormat && version == formatVersion {
			o := w.options()
			o.Compress = true
			_, err := Create(t.Context(), w, WithKeys(open(version), keys), o)
			w.must(err)
		}
		r, err := Verify(t.Context(), WithKeys(open(version), keys), VerifyOptions{All: true})
		w.must(err)
		w.must(r.Err())
		m, err := Load(t.Context(), WithKeys(open(version), keys), "")
		w.must(err)
		first := m.Partitions[0].Logs[0].Chunks[0]
		equal(t, "packed", first.IsCompressed && first.IsEncrypted && m.KeyID == keys.id(), version > firstVersion)
		m.KeyID, m.ObjectBytes = "", 0
		equal(t, "summary", m.Summary, Summary{
			ID: "20300102-030405", ClusterID: "one", TakenAt: 1893553445000, Topics: 1, PartitionCount: 2,
			Bytes: r.Bytes, NewBytes: r.Bytes,
		})
		got := m.Partitions[0].Logs[0]
		equal(t, "log", cut.Log{
			Start: got.Start, End: got.End, GapsBelow: got.GapsBelow, Bytes: sizeOf(got.Chunks), Last: got.Chunks[0].Last,
			Generation: l.describe().Generation, // A manifest does not have it.
		}, l.describe())
		equal(t, "producers", string(m.Partitions[0].Producers), "0")
		equal(t, "end of the staging log", m.Partitions[1].Logs[1].End, 1)
	}
}
