package staging

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// An annotation says something about a schedule ID that does not change which records are pending.
// It is in a header of a command batch's record.

// AnnotationKind classifies an Annotation. Replay skips a kind that it does not know.
type AnnotationKind uint8

// These values are stored in the staging log.
const (
	// AnnotateEnded makes the ID stand for an ended record.
	AnnotateEnded AnnotationKind = 1 + iota
	// AnnotateForgotten frees the ID of an ended record.
	AnnotateForgotten
	// AnnotateHeld stops the runs of the recurring record with the ID, and AnnotateReleased ends that.
	AnnotateHeld
	AnnotateReleased
	// AnnotateUnmerged says that the declaration of the recurring record with the ID has skipped an
	// offline partition. AnnotateReleased ends that too.
	AnnotateUnmerged
	// AnnotateAllForgotten has no ID, and frees those of all ended records.
	AnnotateAllForgotten
)

// String returns the kind's name. The text is part of the output format of chronos log.
func (k AnnotationKind) String() string {
	if k < AnnotateEnded || k > AnnotateAllForgotten {
		return fmt.Sprintf("Annotation(%d)", uint8(k))
	}
	return [...]string{"", "ended", "forgotten", "held", "released", "unmerged", "all-forgotten"}[k]
}

// Annotation takes effect after the commands of its batch.
type Annotation struct {
	Kind AnnotationKind
	ID   string
	// Of is the first position of an ended record, and Memory the stored form of its Ended.
	Of     entry.Position
	Memory string
}

const annotationsHeader = "_a"

// WithAnnotations returns a command batch that was just built, with annotations added. It must
// follow WithHistory. It returns b if there are none.
func WithAnnotations(b batch.Batch, all []Annotation) batch.Batch {
	if len(all) == 0 {
		return b
	}
	var p []byte
	for i := range all {
		a := &all[i]
		p = appendUnsignedText(append(p, byte(a.Kind)), a.ID)
		p = binary.AppendUvarint(binary.AppendUvarint(p, uint64(a.Of.Epoch)), uint64(a.Of.Offset))
		p = appendUnsignedText(p, a.Memory)
	}
	value, err := valueOfKind(b, batch.KindCommand)
	invariant.Check(err == nil, "annotations are added to a malformed batch: %v", err)
	header := batch.AppendBytes(appendText(nil, annotationsHeader), p)
	return singleFrame(batch.KindCommand, b.MaxTimestamp()).sealWithHeader(HistoryOf(b), value, header)
}

func appendUnsignedText(dst []byte, text string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

// ReadAnnotations decodes the annotations of a command batch that ReadCommands has accepted.
func ReadAnnotations(b batch.Batch) (all []Annotation, _ error) {
	if b.Count() != 1 {
		return nil, nil
	}
	var d varint.Reader
	rec, _, err := batch.ParseRecord(b.Records())
	if err == nil {
		err = rec.EachHeader(func(name, value []byte) bool {
			if string(name) == annotationsHeader {
				d = varint.NewReader(value)
			}
			return true
		})
	}
	for d.Len() > 0 && !d.Failed() {
		a := Annotation{Kind: AnnotationKind(d.Byte())}
		a.ID = string(d.Text(CommandIDMax))
		a.Of.Epoch = batch.LeaderEpoch(d.Unsigned(math.MaxInt32))
		a.Of.Offset = Offset(d.Unsigned(math.MaxInt64))
		a.Memory = string(d.Text(uint64(d.Len())))
		all = append(all, a)
	}
	if err != nil || d.Failed() {
		return nil, fmt.Errorf("%w: the annotations at staging offset %d are corrupt", ErrBadCommand,
			b.BaseOffset())
	}
	return all, nil
}
