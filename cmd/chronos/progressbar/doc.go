// Package progressbar shows at a terminal how far a long command has come: how much is done, how
// fast it goes and how long it will still take.
package progressbar
