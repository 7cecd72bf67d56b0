// Package progressbar shows the progress of a long-running command on a terminal: the completed
// amount, the rate and the estimated remaining time.
package progressbar
