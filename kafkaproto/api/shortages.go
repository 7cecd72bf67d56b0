package api

import (
	"errors"
	"sync/atomic"
	"syscall"

	"github.com/chronosdb/chronosdb/log"
)

// Shortages counts what was refused because something had run out that may be there again later.
// Figures of the disk do not always show it: a quota does not stand in them.
type Shortages struct {
	Space   int64 // on the disk
	Handles int64 // of files, in the process or the machine
}

// shortages are the live counters.
type shortages struct{ space, handles atomic.Int64 }

// note looks at the cause of a refusal.
func (s *shortages) note(err error) {
	switch {
	case !log.IsTransient(err), log.IsReadError(err):
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		s.handles.Add(1)
	default:
		s.space.Add(1)
	}
}

// Shortages returns what was counted since the start.
func (s *Service) Shortages() Shortages {
	return Shortages{Space: s.shortages.space.Load(), Handles: s.shortages.handles.Load()}
}
