// Package wheel implements a hierarchical timing wheel, which stores entries and returns them when
// they are due. Adding or removing an entry takes a few nanoseconds, regardless of the number of
// entries.
//
// The wheel has no clock, goroutine or lock. The caller passes in the time and serializes all
// calls. One tick is one millisecond.
//
// # How it works
//
// Entries are kept in buckets, which are singly linked lists, on two levels. The fine level has 256
// buckets of one tick each and covers the 255 ticks after now. The coarse level has slots/256
// buckets of one block each, where a block is 256 ticks. Entries beyond the coarse level go to the
// "far" bucket. Entries that are already due when added go to the "ready" bucket.
//
// When now enters a block, the entries of that block's coarse bucket move to the fine level, so
// each entry moves at most twice (far to coarse, coarse to fine). The far bucket is scanned only
// when the block of its earliest entry is reached. The scan moves out every entry that the coarse
// level covers by then, so two scans are at least a full rotation of the coarse level apart.
//
// Each bucket stores its earliest due time, and bitmaps track the non-empty buckets. The next due
// time is therefore known exactly, and empty ticks cost nothing. A caller can sleep until Next, and
// advancing by any amount visits only non-empty buckets.
//
// # Example
//
// A wheel of 65,536 slots (256 coarse buckets) at now = 1000, which is in block 3 (768..1023).
// Five entries are added:
//
//	due     due-now  block  goes to
//	1003    3        3      fine bucket 1003 mod 256 = 235
//	1020    20       3      fine bucket 252
//	1100    100      4      fine bucket 76
//	1600    600      6      coarse bucket 6 mod 256 = 6
//	70000   69000    273    far, because the coarse level ends with block 3+255 = 258
//
// Then time passes:
//
//	Advance   block  returns       moves                        Next
//	1003      3      1003                                       1020
//	1500      5      1020, 1100                                 1600
//	1540      6                    1600: coarse 6 to fine 64    1600
//	69900     273    1600          70000: far to fine 112       70000
//	69900     273                                               70000
//	80000     312    70000                                      none
//
// # Memory
//
// Entries are allocated in slabs of 4,096 and linked by 32-bit indexes. The first slab starts small
// and grows. If T has no pointers, the garbage collector does not scan the slabs, even with
// millions of entries.
package wheel
