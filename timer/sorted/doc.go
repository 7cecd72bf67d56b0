// Package sorted stores copies of staged records in the order of their due times, so that one disk
// read serves many deliveries. The staging log has the records in the order of their arrival.
//
// A [Selector] chooses the records that need a copy. A [Builder] sorts those of one range of the
// staging log, and the partition's [Store] keeps the result as a file.
//
// The copies are only a cache. They do not say whether a record is pending, each is verified when
// it is read, and the staging log serves a record whose copy is missing or corrupt.
package sorted
