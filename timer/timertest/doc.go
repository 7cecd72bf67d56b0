// Package timertest builds batches as a producer sends them, and reads them as a consumer does, for
// the tests of timer and timer/staging.
package timertest
