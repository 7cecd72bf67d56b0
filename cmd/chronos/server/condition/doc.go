// Package condition decides what an operator is told about a server: what is wrong or will be soon,
// how bad it is, and what to do.
//
// It is a pure core. A Reading is what somebody has just found out about one thing; Limit and Space
// make one of figures. A Monitor takes readings with the time, and says which conditions hold and
// which lines of the log are due. It reads nothing itself, and has no clock.
//
// Nothing flaps: a condition that holds ends only at a lower figure than that at which it begins,
// and the log hears of its end when that has lasted for a while.
package condition
