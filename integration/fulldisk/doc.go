// Package fulldisk fills the disks of three real brokers under load, and applies each remedy of the
// manual. The small disks need root.
package fulldisk
