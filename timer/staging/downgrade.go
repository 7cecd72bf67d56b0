package staging

import (
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// NeedsVersion040 reports whether version 0.3.0 would stop at a batch whose CRC was checked.
func NeedsVersion040(b batch.Batch) (bool, error) {
	switch kind := b.Kind(); {
	case kind == batch.KindCommand:
		commands, err := ReadCommands(b)
		return slices.ContainsFunc(commands, func(c Command) bool {
			return c.Op >= OpPauseRecord || c.Cause != 0
		}), err
	case kind == batch.KindStaged, kind == batch.KindTransaction && !b.IsControl():
		w := Walk(b)
		for {
			_, d, ok, err := w.Next()
			if err != nil || !ok {
				return false, err
			}
			if d.version >= decisionVersionOwned || d.Flags&FlagPaused != 0 {
				return true, nil
			}
		}
	default:
		return false, nil
	}
}
