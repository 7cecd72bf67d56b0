package log

import (
	"hash/crc32"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/journal"
)

// This file turns a log's new bytes into commit journal entries. The commit journal is the
// write-ahead log that all logs of a node share. An inline entry contains the bytes. A reference
// only describes bytes that the commit writes directly to the segment. A chunk is a memory buffer
// for appended bytes, and a write-back makes dirty chunks durable in their segment file.

// commitPart is one log's share of a group commit: the bytes appended since the log's previous
// commit. Log.committing is held for the lifetime of the part.
type commitPart struct {
	log         *Log
	participant *CommitParticipant
	reportEnd   Offset // flushed end to report to the participant
	from        position
	to          position
	entries     []journal.Entry // one for each segment that the part touches
	pinned      []*chunk        // chunks that the entries' payloads point into
	bytes       int64
	direct      bool // the bytes go to the segment; the journal gets a reference
	mayShare    bool // the log's appends are suited to shared files
	isShared    bool // the bytes are in shared files; the journal gets references
	partial     bool // more bytes remain for another commit
	hasRest     bool // those bytes are on the other side of a shared range's boundary
	inJournal   bool // the entries are durable in the journal
}

// partLimits holds the size limits for one commitPart.
type partLimits struct {
	directBytes int64 // a part of at least this size is written directly to its segments
	recordBytes int   // limit on the size of a part's entries, excluding inline payloads
}

// segments returns how many segments of the named log one part may cover.
func (p partLimits) segments(name string) int {
	return max(1, p.recordBytes/journal.EntryBytes(name, 0))
}

// beginCommit collects the unflushed bytes of the log, up to upTo if that is not nil. It returns
// nil if there are none. Otherwise it returns with l.committing held, and the caller must end the
// part with finish, postpone or abandon.
func (l *Log) beginCommit(
	by *CommitParticipant, upTo *endPosition, limits partLimits,
) (*commitPart, error) {
	l.committing.Lock()
	p, err := l.takePart(by, upTo, limits)
	if p == nil {
		l.committing.Unlock()
		return nil, err
	}
	if p.direct {
		p.convertToRefs()
	}
	return p, nil
}

func (l *Log) takePart(
	by *CommitParticipant, upTo *endPosition, limits partLimits,
) (*commitPart, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return nil, err
	}
	p := &commitPart{log: l, participant: by, from: l.committing.at}
	p.to = l.endPositionLocked().position
	if upTo != nil && upTo.truncations == l.truncations.Load() && upTo.offset < p.to.offset {
		p.to = upTo.position
	}
	if p.to.offset <= l.FlushedEnd() {
		return nil, nil
	}
	if l.mu.syncedTo.offset > p.from.offset {
		p.from = l.mu.syncedTo
	}
	p.limitByRunsLocked(limits.segments(l.o.Name) / 2)
	if p.isShared {
		return p, nil
	}
	if p.to.offset <= l.FlushedEnd() {
		return nil, nil // Only a shared write is missing, and its end requests a commit.
	}
	if p.to.offset <= p.from.offset {
		// A write-back has already made the bytes durable. An empty journal entry is enough to record
		// the new flushed end.
		p.to = p.from
		p.entries = []journal.Entry{p.entry(p.from.segment, p.from.offset, p.to.offset)}
		p.entries[0].Kind, p.entries[0].Position = journal.Ref, p.from.pos
		return p, nil
	}
	p.collectLocked(limits.segments(l.o.Name))
	l.notePartLocked(p.bytes)
	p.direct = p.direct || p.bytes >= limits.directBytes
	if p.direct {
		if err := l.sealChunkLocked(); err != nil {
			p.unpin()
			return nil, err
		}
	}
	return p, nil
}

// endPosition is a snapshot of the log's end. It includes the truncation counter, because after a
// truncation the position may not be a batch boundary any more.
type endPosition struct {
	position
	truncations int64
}

// endPositionLocked returns the current end of the log.
func (l *Log) endPositionLocked() endPosition {
	s := l.set.Load().active()
	at := position{offset: l.End(), segment: s.base, pos: s.size.Load()}
	return endPosition{at, l.truncations.Load()}
}

// endPosition locks l.mu and returns the current end of the log.
func (l *Log) endPosition() endPosition {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.endPositionLocked()
}

func (p *commitPart) entry(segment, first, end Offset) journal.Entry {
	return journal.Entry{
		Kind: journal.Inline, Log: p.log.o.Name, Segment: int64(segment),
		First: int64(first), End: int64(end),
	}
}

// collectLocked builds one journal entry per segment and pins the chunks that the entries point
// into. The bytes have not been written back, so all of them are in memory.
//
// It covers at most limit segments, because the entries of a part must fit into one journal record.
func (p *commitPart) collectLocked(limit int) {
	set := p.log.set.Load()
	for i := set.find(p.from.offset); i < len(set.list) && set.list[i].base <= p.to.segment; i++ {
		s := set.list[i]
		lo, hi, first, end := int64(0), s.size.Load(), s.base, Offset(s.end.Load())
		if s.base == p.from.segment {
			lo, first = p.from.pos, p.from.offset
		}
		if s.base == p.to.segment {
			hi, end = p.to.pos, p.to.offset
		}
		if lo == hi {
			continue
		}
		e := p.entry(s.base, first, end)
		e.Position, e.Length = lo, uint32(hi-lo)
		e.Payload, p.pinned = s.pinDirty(nil, p.pinned, lo, hi)
		p.bytes += hi - lo
		p.entries = append(p.entries, e)
		if len(p.entries) >= limit && s.base != p.to.segment {
			p.to, p.partial = position{offset: Offset(s.end.Load()), segment: s.base, pos: s.size.Load()},
				true
			return
		}
	}
}

// pinDirty appends the bytes [lo, hi) of the segment to pieces, and their pinned chunks to pinned.
// The caller holds Log.mu, and the bytes have not been written back.
func (s *segment) pinDirty(pieces [][]byte, pinned []*chunk, lo, hi int64) ([][]byte, []*chunk) {
	list := s.chunks()
	for k := chunkAt(list, lo); lo < hi; k++ {
		c, to := list[k], hi
		if k+1 < len(list) {
			to = min(hi, list[k+1].from)
		}
		c.refs.Add(1) // safe: the segment holds a reference to every dirty chunk
		pieces, pinned, lo = append(pieces, c.bytes(lo, to)), append(pinned, c), to
	}
	return pieces, pinned
}

// entryBytes returns the size of the part's entries in a journal record.
func (p *commitPart) entryBytes() int {
	sum := 0
	for _, e := range p.entries {
		n := 0
		if e.Kind == journal.Inline {
			n = int(e.Length)
		} else if e.Kind == journal.Shared {
			n = journal.PlaceBytes
		}
		sum += journal.EntryBytes(e.Log, n)
	}
	return sum
}

// convertToRefs replaces the inline entries with references to the bytes in the segments.
func (p *commitPart) convertToRefs() {
	for i := range p.entries {
		e := &p.entries[i]
		e.Kind, e.Digest, e.Payload = journal.Ref, headersDigest(e.Payload), nil
	}
	p.unpin()
}

func (p *commitPart) unpin() {
	for _, c := range p.pinned {
		c.release()
	}
	p.pinned = nil
}

// markWriting records that the entries are about to be written to the journal with sequence seq.
func (p *commitPart) markWriting(seq journal.Sequence) {
	p.log.mu.Lock()
	defer p.log.mu.Unlock()
	p.log.mu.journaled.add(seq, p.to.offset)
}

// markDurable records that the entries are durable in the journal.
func (p *commitPart) markDurable(seq journal.Sequence) {
	p.log.mu.Lock()
	defer p.log.mu.Unlock()
	p.log.mu.journaled.durable = seq
	p.inJournal = true
	if !p.direct {
		p.log.mu.inJournalTo = endPosition{p.to, p.log.truncations.Load()}
	}
}

// postpone ends a part that could not be written because of a transient error. A later commit
// collects the same bytes again.
func (p *commitPart) postpone() {
	p.unpin()
	p.log.committing.Unlock()
	p.participant.busy.Unlock()
}

// finish ends a part that is fully durable, and advances the log's flushed end.
func (p *commitPart) finish() {
	p.unpin()
	p.log.committing.at = p.to
	p.log.raiseFlushed(p.to.offset)
	p.log.committing.Unlock()
}

// abandon ends a part after a fatal error, and marks the log as failed.
func (p *commitPart) abandon(err error) {
	p.unpin()
	_ = p.log.fail(err) // the committer returns the error itself
	p.log.committing.Unlock()
}

// headersDigest returns a checksum over the headers of consecutive batches, which may be split
// across pieces. The headers are sufficient, because each contains the CRC, offset and epoch of its
// batch.
func headersDigest(pieces [][]byte) uint32 {
	var header [batch.HeaderBytes]byte
	sum, have, skip := uint32(0), 0, 0
	for _, p := range pieces {
		for len(p) > 0 {
			if skip > 0 {
				n := min(skip, len(p))
				skip, p = skip-n, p[n:]
				continue
			}
			n := copy(header[have:], p)
			have, p = have+n, p[n:]
			if have == len(header) {
				sum = crc32.Update(sum, castagnoli, header[:])
				have, skip = 0, batch.Batch(header[:]).Length()-len(header)
			}
		}
	}
	return sum
}
