// Package background limits the disk I/O that no commit waits for, such as write-back, read-ahead
// and scrubbing. A disk serves its queue roughly in order, so a commit takes as long as everything
// that was submitted before it. A [Limiter] keeps that amount small.
//
// It limits the bytes in flight rather than a rate. Background work therefore gets the bandwidth
// that commits leave, and nobody has to configure the speed of the disk.
package background
