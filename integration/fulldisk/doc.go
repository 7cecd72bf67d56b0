// Package fulldisk fills the disks of three real brokers under load, and applies each remedy of the
// manual. It also frees them of the runs of workflows. The small disks need root.
package fulldisk
