package journal

import (
	"encoding/binary"
	"slices"

	"go.uber.org/zap"
)

// resemblesRecord reports whether p looks like the header of the expected record, although the
// record is not intact. The magic or the position must match, and so must the generation or the
// sequence, which tolerates one corrupt field in each pair. Data from an earlier generation matches
// neither generation nor sequence.
func resemblesRecord(p []byte, f header, sequence Sequence, position int64) bool {
	be, p := binary.BigEndian, p[:recordHeaderBytes]
	isRecord := be.Uint32(p) == recordMagic || int64(be.Uint32(p[24:]))*blockBytes == position
	return isRecord && (be.Uint64(p[8:]) == f.generation || Sequence(be.Uint64(p[16:])) == sequence)
}

func (j *Journal) setTorn(at location) {
	j.mu.isTorn = at.file != nil
	if j.mu.isTorn {
		j.o.Logger.Warn("dropping the last commit record of the journal: a crash has torn it, or it is"+
			" corrupt", zap.String("file", at.file.path), zap.Int64("byte", at.pos))
	}
}

// MayHaveLostLastWrite reports whether a log may lack the last commit of the previous run. That is
// so if the last record is not intact, or if it refers to bytes of the log that lie in a segment
// and may be torn there. Whether that commit had finished cannot be known. Recovered destroys the
// evidence.
func (j *Journal) MayHaveLostLastWrite(log string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.mu.isTorn || slices.Contains(j.mu.lastRefs, log)
}
