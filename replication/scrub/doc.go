// Package scrub monitors the disk of a node. It reads all logs in the background to find corruption
// before a client or a replica rebuild does, and it retries failed reads until they succeed. It
// modifies no log. Package cluster repairs the corruption that it reports. DESIGN.md describes
// both.
package scrub
