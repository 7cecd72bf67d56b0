package log

import "fmt"

// Mode determines when an appended batch becomes durable, and thus when it can be acknowledged.
type Mode int8

// The modes, as in --fsync-mode.
const (
	// Batch is group commit: each commit covers all appends that arrived during the previous commit.
	Batch Mode = iota
	// EveryEvent gives each append a commit of its own.
	EveryEvent
	// Periodic flushes at an interval. A power failure can lose the appends that were acknowledged
	// since the last flush.
	Periodic
)

var modeNames = [...]string{Batch: "batch", EveryEvent: "every_event", Periodic: "periodic"}

// String returns the mode's name, as ParseMode reads it.
// The text is part of the configuration format and must not be reworded.
func (m Mode) String() string {
	if m < 0 || int(m) >= len(modeNames) {
		return fmt.Sprintf("mode(%d)", int8(m))
	}
	return modeNames[m]
}

// ParseMode returns the mode of that name.
func ParseMode(name string) (Mode, error) {
	for m, n := range modeNames {
		if n == name {
			return Mode(m), nil
		}
	}
	return 0, fmt.Errorf("unknown fsync mode %q; use batch, every_event or periodic", name)
}
