// Package shared stores byte ranges of many segments in common files, so that a busy disk writes
// each byte once. Package log decides which bytes go there.
//
// A shared file holds batches of many logs back to back, and has no structure of its own. An
// [Extent] says that a range of a segment is in such a file, and the segment's own file has a hole
// there. Each segment keeps its extents in a [Map], through which it is read. The maps are the only
// references: the [Store] counts them, and removes a file that none refers to.
//
// # Invariants
//
//   - The bytes of an extent are durable before it is added to a map, and only a repair changes
//     them.
//   - The extents of a map do not overlap, and ascend by position and by file.
//   - A map's file only grows. Any other change replaces it atomically, with a new salt.
//   - A lost extent or shared file reads as zeros, so it is found and repaired like any other
//     corruption of the segment.
//
// DESIGN.md has the order of writes and the reasons. FORMAT.md in package log has the encoding.
package shared
