package lockorder

// The order, from top to bottom: who holds a lock takes only those of later ranks.
//
// Some things are held like locks and are no mutexes. Nothing checks them; they are taken in this
// order, with no mutex held but HTTPServing or a Shard:
//
//  1. a place among the scans of the HTTP API, then one among its requests (both before
//     HTTPServing);
//  2. a topic's steadiness, while it is paused, resumed or given partitions: who holds
//     ManagerAdmin only tries;
//  3. a place among the operator's commands to a partition;
//  4. the names that a batch uses in its topic (schedule ids and message ids), all at once.
//
// Memory for an append (log.Buffers.Reserve) is waited for after these, and before Commit and all
// later ranks: their holders are the ones who free it.
type (
	// HTTPServing is httpapi.API.serving: read for a whole request, which may ask for anything.
	HTTPServing one
	// WatcherLook is health.Watcher.look: a look reads the figures of all floors.
	WatcherLook one
	// FetchSession is fetchSession.mu of kafkaproto/api: a session is entered into the cache with it.
	FetchSession one
	// ShareTurn is queue.turn of groups/dispatch: held while a partition is read for one member.
	ShareTurn one
	// ShareGroup is group.mu of groups/dispatch: partitions are looked up and watched with it.
	ShareGroup one
	// Shard is coordinator.Shard.mu, of groups or of transactions: held while records are appended,
	// but not until they are durable. Answers are given after it is released.
	Shard one

	// PartitionTelling is partition.Partition.telling: its holder may wait for room on the disk, which
	// the deletion of a topic makes. So who holds ManagerAdmin, or MemberRole, only tries it.
	PartitionTelling one
	// ManagerAdmin is replication.Manager.admin: a change of topics opens and closes partitions.
	ManagerAdmin one
	// ProducerIDs is replication.Manager.ids: a new block of ids is a command to the metadata.
	ProducerIDs one
	// MemberOwner is cluster.runner.owner: held while a replica group advances, which commits metadata
	// and calls its partitions.
	MemberOwner one
	// MetadataStore is metadata.Store.mu: held until a command is durable in the store's own log.
	MetadataStore one

	// MemberRole is cluster.Member.role: held while all partitions begin or cease to lead.
	MemberRole one
	// PartitionCompacting is partition.Partition.compacting: held for minutes, and the partition's
	// other work goes on meanwhile.
	PartitionCompacting one
	// PartitionWork is partition.Partition.work: a checkpoint, retention or the close, each of which
	// calls the schedule and both logs.
	PartitionWork one
	// PartitionFollowing is partition.Partition.following: held while a follower reads what was
	// committed into its producer window.
	PartitionFollowing one
	// ScheduleCleaning is timer.Schedule.cleaning: a cleaning rewrites the staging log.
	ScheduleCleaning one
	// LogCompacting is log.Log.compacting: the filter of a rewrite, and who hears of a replaced
	// segment, may ask the schedule.
	LogCompacting one
	// ScheduleSettling is timer.Schedule.settling: a settlement looks between the schedule's steps.
	ScheduleSettling one
	// ScheduleStep is timer.Schedule.step: a step reads the staging log, changes the index and appends
	// to the partition.
	ScheduleStep one
	// DedupSaving is dedup.Memory.saving: held for each change of the message ids on disk.
	DedupSaving one

	// LogSwapping is log.Log.swapping: held until replaced or deleted files have gone, for which no
	// commit must wait. A read may wait for it, so nobody reads a log with a later lock held.
	LogSwapping one
	// Commit is log.Committer.commit: one commit at a time.
	Commit one
	// LogCommitting is log.Member.busy and log.Log.committing. A commit takes both of each dirty log,
	// in the order of its queue, and keeps them until that log is told.
	LogCommitting severalUnder[Commit]
	// CommitDraining is log.Committer.draining: a commit that finds the journal full drains logs.
	CommitDraining one
	// LogFlushing is log.Log.flushing: held during syncs. A drain writes many logs before it syncs
	// any.
	LogFlushing severalUnder[CommitDraining]
	// CommitNotify is log.Committer.notify: held while a partition is told of a commit, or the owner
	// of a failure.
	CommitNotify one

	// Partition is partition.Partition.mu: held across an append. It comes after the locks of a
	// commit, which tells the partition with them held: so nobody flushes or cuts a log under it.
	Partition one
	// SegmentRepair is segment.repair of log: to rebuild the active segment's index stops appends.
	SegmentRepair one
	// Log is log.Log.mu: held for one append. The only syncs under it are those of a new leader epoch,
	// of a rebuilt index and of a truncation.
	Log one
	// JournalCommit is journal.Journal.commit: held while a record is written and synced.
	JournalCommit one

	// Manager is replication.Manager.mu: short, but a partition's figures are added up under it.
	Manager one
	// Dedup is dedup.Memory.mu: the ids of a batch are judged under Partition.
	Dedup one
	// DedupFilter is dedup.Memory.filter: held while ids that a start has read go into the index.
	DedupFilter one
	// IndexLease is lease.mu of timer/index: read for each of Pebble's file operations.
	IndexLease one
	// HTTPConnections is connections.mu of httpserver: a connection that is closed to make room gives
	// its handle back to the listener's reserve.
	HTTPConnections one

	// Files is every lock under which files are used, and nothing else but leaves: those of a
	// segment's handle and tables, of the note, of the journal's files, of the file of the clock, and
	// the like.
	Files one
	// PooledFile is pooledFile.state of log/vfs: any use of a file may have to open it again. A rename
	// takes all that are open under one name, in the order of their list; others are only tried.
	PooledFile several
	// Leaf is every lock under which no other is taken, and so no file is used.
	Leaf one
)

// Rank is a place in the order.
type Rank interface{ ~struct{ ranked struct{} } }

// one is a rank of which a goroutine holds one lock at a time.
type one struct{ ranked struct{} } //nolint:unused // The field is what makes a type a Rank.

// several is a rank of which it may hold more. The rank says why two who do cannot wait for each
// other.
type several one

// severalUnder is a rank of which only the holder of a Guard may hold more. Locks that are taken
// together have the same Guard, so there is no second one who could want them in another order.
type severalUnder[Guard Rank] one
