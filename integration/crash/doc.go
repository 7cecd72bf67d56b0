// Package crash tests the recovery of logs from a power cut at any file operation, and from
// corruption of any byte. An oracle that shares no code with package log checks that no
// acknowledged record is lost and that only written records are served.
//
// A history is a few dozen random operations (see classes) on a few logs that share one committer
// and an in-memory file system. There is a crash point before each file operation that changes
// something, and between any two operations of the history. At a crash point, the test simulates a
// power cut: it clones the file system with 0%, 50% or 100% of the unsynced data, and opens the
// logs on the clone. Some of these recoveries have crash points of their own. TestEveryPoint tries
// every point of a few histories, TestPoints tries some points of many histories, and TestFewPoints
// uses fixed seeds.
//
// Half of the journaled histories with seeds from 1000 on use shared files, which they also unshare
// and truncate. TestFewSharedPoints runs fixed ones.
//
// TestEveryFault makes each write, sync and directory operation of a history fail in turn, with EIO
// or ENOSPC. The torn-write tests try every prefix of the last batch. The corruption tests zero
// blocks and flip bits in each kind of file.
//
// A failure prints its seed. To run one seed with every crash point:
//
//	go test -tags assertions ./integration/crash -run 'TestPoints$' -crash.seed=N
//
// A commit of several logs uses several goroutines, so a seed may need a few runs to fail again.
package crash
