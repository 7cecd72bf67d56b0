// Package alarm wakes goroutines shortly before a wall-clock time, with one timer for all of them.
//
// Timers measure elapsed time, which stops while the machine is suspended, and the wall clock can
// be set. A goroutine that waits for a wall-clock time would therefore have to wake every second
// and read the clock. With thousands of goroutines, that takes a tenth of a core.
package alarm
