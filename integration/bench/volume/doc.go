// Package volume emulates the default disk of a cloud machine, with 3,000 operations a second,
// 125 MB/s, and 1 ms for each operation. It needs Linux, root, FUSE, a loop device and mkfs.ext4.
//
// The volume is ext4 on a loop device. A helper process keeps the device's image in memory, and
// serves it through FUSE with delayed replies. The limits therefore apply to the device itself,
// including the kernel's write-back and the file system's journal. The helper is a separate process
// because a Go program can deadlock on a FUSE file that it serves itself.
//
// The helper unmounts the volume when its standard input closes, so also when its parent is killed.
// Nothing else refers to the loop device or the image, so the kernel then releases both, and the
// helper exits.
package volume
