package harness

import "time"

// The bounds of the pause between two tries.
const pauseMin, pauseMax = 20 * time.Millisecond, 250 * time.Millisecond

// Eventually calls try until it succeeds. After the timeout it returns the last error.
//
// A try often runs a command or scrapes each broker, which takes CPU time from the servers. The
// pause is therefore a quarter of the time so far.
func Eventually(within time.Duration, try func() error) error {
	for began := time.Now(); ; time.Sleep(min(max(time.Since(began)/4, pauseMin), pauseMax)) {
		if err := try(); err == nil || time.Since(began) > within {
			return err
		}
	}
}
