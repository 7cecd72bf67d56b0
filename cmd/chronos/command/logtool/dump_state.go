package logtool

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/txnindex"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/inspect"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// tier dumps a single node's record of a partition's remote objects.
func (d *dumper) tier(path string) error {
	s, err := datadir.ReadTierFile(d.fs, path)
	if err != nil {
		return d.reportCorrupt(path, err)
	}
	return d.header("remote", path, kv("area", s.Area), kv("start", s.Start), kv("end", s.End),
		kv("bytes", s.Bytes), kv("manifest", s.Root))
}

// producers dumps a producer snapshot.
func (d *dumper) producers(path string) error {
	s, err := inspect.Producers(d.fs, path)
	if err != nil {
		return d.reportCorrupt(path, err)
	}
	fields := []dumpField{
		kv("log_end", s.LogEnd), kv("staging_end", s.StagingEnd),
		kv("last_delivery", output.Timestamp(s.LastDeliveryMs)), kv("count", len(s.Producers)),
	}
	if s.IDsFrom != batch.NoOffset {
		fields = append(fields, kv("message_ids_from", s.IDsFrom))
	}
	if s.StagedIDsFrom != batch.NoOffset {
		fields = append(fields, kv("staged_message_ids_from", s.StagedIDsFrom))
	}
	err = d.header("producers", path, fields...)
	n := 0
	for _, p := range s.Producers {
		if err != nil {
			return err
		}
		if err = d.countItem(&n); err == nil {
			err = d.producer(p)
		}
	}
	return err
}

func (d *dumper) producer(p producers.SnapshotProducer) error {
	fields := []dumpField{
		kv("id", p.ID), kv("epoch", p.Epoch), kv("active", output.Timestamp(p.ActiveMs)),
	}
	if p.CoordinatorEpoch >= 0 {
		fields = append(fields, kv("coordinator_epoch", p.CoordinatorEpoch))
	}
	if p.TxnFirst != batch.NoOffset {
		fields = append(fields, kv("transaction_from", p.TxnFirst))
	}
	err := d.out.line(dumpLine{kind: "producer", depth: 1, fields: fields})
	for _, b := range p.Batches {
		if err != nil {
			return err
		}
		where := "partition"
		if b.Staged {
			where = "staging"
		}
		err = d.out.line(dumpLine{kind: "producer-batch", depth: 2, fields: []dumpField{
			kv("first_sequence", b.First), kv("last_sequence", b.Last), kv("log", where),
			kv("base", b.Base), kv("end", b.End), kv("appended", output.Timestamp(b.AppendMs)),
		}})
	}
	return err
}

// compaction dumps the compaction state file of a log.
func (d *dumper) compaction(path string) error {
	state, err := log.InspectCompaction(d.fs, path)
	if errors.Is(err, log.ErrCorrupt) {
		return d.report(log.SeverityDerived, path, 0, err)
	}
	if err != nil {
		return d.reportCorrupt(path, err)
	}
	return d.header("compaction", path, kv("gaps_below", state.GapsBelow),
		kv("clean_to", state.CleanTo))
}

// txnIndex dumps the aborted transactions of a log.
func (d *dumper) txnIndex(path string) error {
	err := d.header("txnindex", path)
	if err != nil {
		return err
	}
	n := 0
	err = txnindex.Inspect(d.fs, path, 0, func(t txnindex.Txn) error {
		if err := d.countItem(&n); err != nil {
			return err
		}
		return d.out.line(dumpLine{kind: "aborted-transaction", depth: 1, fields: []dumpField{
			kv("producer", t.Producer), kv("first", t.First), kv("marker", t.Marker),
			kv("undecided", t.LastStable),
		}})
	})
	if errors.Is(err, txnindex.ErrCorrupt) {
		return d.report(log.SeverityDerived, path, 0, err)
	}
	return err
}

// snapshot dumps a metadata snapshot.
func (d *dumper) snapshot(path string) error {
	text, applied, err := metadata.InspectSnapshot(d.fs, path)
	if err != nil {
		return d.reportCorrupt(path, err)
	}
	return d.header("metadata-snapshot", path, kv("applied", applied),
		kv("state", json.RawMessage(text)))
}

// metadataCommands dumps the commands in a batch of a metadata log.
func (d *dumper) metadataCommands(b log.BatchAt) error {
	return metadata.InspectCommands(b.Batch, func(o batch.Offset, text []byte) error {
		return d.out.line(dumpLine{kind: "command", depth: 2, fields: []dumpField{
			kv("offset", o), kv("change", json.RawMessage(text)),
		}})
	})
}

// verify checks that the files are consistent with each other. If path is a single file, it
// verifies the file's directory and prints only the findings for that file.
func (d *dumper) verify(path string, isDir bool) error {
	dir := path
	if !isDir {
		dir = d.fs.PathDir(path)
	}
	var failed error
	report := func(found log.Finding) {
		if failed == nil && (isDir || found.File == path) {
			failed = d.finding(found)
		}
	}
	err := d.verifyDir(dir, report)
	return cmp.Or(err, failed)
}

// verifyDir detects the kind of a directory from its contents, and runs the matching verification.
func (d *dumper) verifyDir(dir string, report func(log.Finding)) error {
	switch {
	case d.exists(dir, "FORMAT"):
		_, err := inspect.Verify(context.Background(), inspect.VerifyOptions{
			FS: d.fs, DataDir: dir, OnFinding: report,
		})
		return err
	case d.exists(dir, datadir.ProducerSnapshot), d.exists(dir, datadir.Staging):
		_, err := inspect.VerifyPartition(dir, inspect.PartitionVerifyOptions{
			FS: d.fs, OnFinding: report,
		})
		return err
	case d.exists(dir, log.RecoveryPointName):
		_, err := log.Verify(dir, log.VerifyOptions{FS: d.fs, OnFinding: report})
		return err
	case d.exists(dir, metadata.LogName):
		return d.verifyDir(d.fs.PathJoin(dir, metadata.LogName), report)
	default:
		return fmt.Errorf("%s has no %s: there is nothing to check its files against", dir,
			log.RecoveryPointName)
	}
}
