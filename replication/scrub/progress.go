package scrub

import (
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
)

// progressName is the JSON file in the data directory that holds the progress. If it is missing, a
// new pass begins.
const progressName = "scrub"

// progress is the state that survives a restart.
type progress struct {
	// Began is when the newest pass began, and Finished when the last whole one ended.
	Began    clock.UnixMs `json:"Began"`
	Finished clock.UnixMs `json:"Finished"`
	// At is the unread part of the current log. It is nil between two passes.
	At *span `json:"At"`
	// BadRanges are the unread parts of the segments in which the pass has met an error.
	BadRanges []*span `json:"Spots"`
}

// span is a range of offsets of one log.
type span struct {
	Log  string     `json:"Log"` // the log's directory, relative to the data directory
	From log.Offset `json:"From"`
	End  log.Offset `json:"End"`

	log     *log.Log // nil: it has to be looked up
	finding *Finding // at From; nil after a read error, or before the first check
	dueAt   time.Duration
}

func (p *pass) path() string { return p.o.FS.PathJoin(p.o.Dir, progressName) }

// load reads the progress. It returns false after a transient error.
func (p *pass) load() bool {
	data, err := p.o.FS.ReadFile(p.path())
	if log.IsTransient(err) && !slices.ContainsFunc(p.o.FS.Failures(), ReadFailure.IsPermanent) {
		return false
	}
	if err == nil {
		err = json.Unmarshal(data, &p.saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.o.Logger.Warn("the progress of the scrub cannot be read; a new pass begins",
			zap.String("file", p.path()), zap.Error(err))
		p.saved = progress{}
	}
	ranges := slices.DeleteFunc(p.saved.BadRanges, func(s *span) bool { return s == nil })
	p.saved.BadRanges = ranges[:min(len(ranges), badRangesMax)]
	return true
}

// save writes the progress if it has changed. A failure costs reading some logs again.
func (p *pass) save() {
	if !p.isUnsaved {
		return
	}
	data, err := json.Marshal(p.saved)
	if err == nil {
		err = p.o.FS.WriteFileAtomic(p.path(), data)
	}
	p.isUnsaved = false
	if err != nil {
		p.o.Logger.Warn("the progress of the scrub was not saved", zap.Error(err))
	}
}
