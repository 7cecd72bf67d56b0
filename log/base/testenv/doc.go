// Package testenv decides which tests a run has, and hides the user's settings from them.
//
// A plain go test runs the quick tests, as if it had -short. A run has the long tests and the full
// counts if it passes -short=false, selects tests with -run, or sets a flag of the package's tests.
// [Slow] marks the tests in between, which CI adds to every short run.
//
// Only a test whose name begins with TestMeasured may need a quiet machine. All others wait for
// events, for up to [Patience].
package testenv
