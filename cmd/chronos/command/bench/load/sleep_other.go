//go:build !linux

package load

import (
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// Sleep blocks for d, with the precision of Go's timers.
func Sleep(d time.Duration) error {
	<-clock.Real().NewTimer(d).C()
	return nil
}
