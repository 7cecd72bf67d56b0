// Package pending shows an operator the records that wait, and takes orders about them.
//
// It lists them in pages, counts them, and cancels or moves one. It keeps nothing: every answer
// comes from the schedules of a node's partitions, with a bound on what is read for it. In a
// cluster, Cluster has each leader do that for its own partitions, and merges the answers.
package pending
