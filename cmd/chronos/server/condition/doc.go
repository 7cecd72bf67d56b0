// Package condition evaluates the health conditions of a server. A condition is a named problem,
// current or imminent, with a severity (Level), a summary and a remedy.
//
// A Reading is one observation of a condition. Limit and Space derive readings from resource usage.
// A Monitor takes readings and the current time, tracks which conditions are active, and decides
// when to log them. The package does no I/O and has no clock.
//
// Two rules prevent flapping. A condition clears at a lower usage than the one that raised it
// (hysteresis), and an improvement is logged only after it has lasted for clearDelay.
package condition
