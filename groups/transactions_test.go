package groups

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
)

const zombie, producer batch.ProducerID = 6, 7

func txnRequest(id batch.ProducerID, offset int64) TxnCommitRequest {
	r := commitRequest("g", offset)
	return TxnCommitRequest{GroupID: "g", Generation: -1, ProducerID: id, Topics: r.Topics}
}

func (w *harness) commitTxn(r TxnCommitRequest) *response[CommitResponse] {
	return coordinatortest.Send(w.T, w.C.CommitInTransaction, r)
}

func (w *harness) end(id batch.ProducerID, commit bool) *response[error] {
	c := coordinatortest.NewResponse[error](w.T)
	w.C.EndTransaction(0, Marker{ProducerID: id, Commit: commit}, c.Reply)
	w.WaitIdle()
	return c
}

// stableOffset fetches the offset of orders-0 with RequireStable.
func (w *harness) stableOffset() (int64, error) {
	w.T.Helper()
	r := w.C.Fetch(FetchRequest{
		GroupID: "g", RequireStable: true, Topics: []FetchTopic{{Topic: "orders", Partitions: []int32{0}}},
	})
	wantErr(w.T, r.Err, nil)
	one := r.Topics[0].Partitions[0]
	all := w.C.Fetch(FetchRequest{GroupID: "g", RequireStable: true})
	if len(all.Topics) > 0 && !errors.Is(all.Topics[0].Partitions[0].Err, one.Err) {
		w.T.Errorf("asked for by name: %v, with all: %+v", one.Err, all.Topics)
	}
	return one.Offset, one.Err
}

// A transactional offset takes effect only with a commit marker. A restart at any point changes
// nothing.
func TestCommitInTransaction(t *testing.T) {
	for _, commit := range []bool{false, true} {
		for _, restarts := range []bool{false, true} {
			withHarness(t, nil, func(w *harness) {
				maybeRestart := func() {
					if restarts {
						w.Restart()
					}
				}
				w.mustCommit(commitRequest("g", 1))
				wantErr(t, w.commitTxn(txnRequest(producer, 5)).Get().Topics[0].Partitions[0].Err, nil)
				maybeRestart()
				if got := w.offset("g", "orders", 0); got != 1 {
					t.Errorf("before the end the offset is %d", got)
				}
				_, err := w.stableOffset()
				wantErr(t, err, ErrUnstableOffset)
				wantErr(t, w.end(zombie, true).Get(), nil) // a producer without open offsets
				_, err = w.stableOffset()
				wantErr(t, err, ErrUnstableOffset)
				wantErr(t, w.end(producer, commit).Get(), nil)
				maybeRestart()
				want := int64(1)
				if commit {
					want = 5
				}
				if got, err := w.stableOffset(); got != want || err != nil {
					t.Errorf("commit %v, restart %v: the offset is %d, %v", commit, restarts, got, err)
				}
			})
		}
	}
}

// From version 3 on, the request identifies the member, which is validated.
func TestTxnCommitIsChecked(t *testing.T) {
	for name, tt := range map[string]struct {
		prepare func(w *harness) prepared
		change  func(r *TxnCommitRequest)
		want    error
	}{
		"before version 3, no group": {noGroup, func(*TxnCommitRequest) {}, nil},
		"before version 3, members":  {stableGroup, func(r *TxnCommitRequest) { r.MemberID, r.Generation = "", -1 }, nil},
		"no group id":                {noGroup, func(r *TxnCommitRequest) { r.GroupID = "" }, ErrInvalidGroupID},
		"member of no group":         {noGroup, func(r *TxnCommitRequest) { r.Generation = 3 }, ErrIllegalGeneration},
		"member of no group, version 6": {noGroup, func(r *TxnCommitRequest) {
			r.Generation, r.SupportsGroupNotFound = 3, true
		}, ErrGroupNotFound},
		"member":                 {stableGroup, func(*TxnCommitRequest) {}, nil},
		"members join":           {preparingGroup, func(*TxnCommitRequest) {}, nil},
		"assignment on its way":  {completingGroup, func(*TxnCommitRequest) {}, nil},
		"old generation":         {stableGroup, func(r *TxnCommitRequest) { r.Generation = 0 }, ErrIllegalGeneration},
		"id without generation":  {stableGroup, func(r *TxnCommitRequest) { r.Generation = -1 }, ErrIllegalGeneration},
		"stranger":               {stableGroup, func(r *TxnCommitRequest) { r.MemberID = "x" }, ErrUnknownMember},
		"unknown instance":       {stableGroup, func(r *TxnCommitRequest) { r.InstanceID = new("i") }, ErrUnknownMember},
		"member that is gone":    {emptyGroup, func(*TxnCommitRequest) {}, ErrUnknownMember},
		"anonymous, empty group": {emptyGroup, func(r *TxnCommitRequest) { r.MemberID, r.Generation = "", -1 }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, nil, func(w *harness) {
				p := tt.prepare(w)
				r := txnRequest(producer, 5)
				r.GroupID, r.MemberID, r.Generation = p.group, p.member, p.generation
				tt.change(&r)
				got := w.commitTxn(r).Get()
				wantErr(t, got.Err, tt.want)
				wantErr(t, got.Topics[0].Partitions[0].Err, tt.want)
			})
		})
	}
}

// An offset is already unstable while its write is in flight, so that the partition's next owner
// cannot miss the commit.
func TestUnstableFromTheStart(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		w.log.Hold()
		late := w.commitTxn(txnRequest(producer, 5))
		late.WantParked()
		_, err := w.stableOffset()
		wantErr(t, err, ErrUnstableOffset)
		ended := w.end(producer, true)
		ended.WantParked()
		_, err = w.stableOffset()
		wantErr(t, err, ErrUnstableOffset)
		w.log.Heal()
		wantErr(t, late.Get().Err, nil)
		wantErr(t, ended.Get(), nil)
		if got, err := w.stableOffset(); got != 5 || err != nil {
			t.Errorf("offset %d, %v", got, err)
		}
	})
}

// A transactional commit that the log rejects leaves no state.
func TestTxnCommitThatIsRefused(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		fenced := errors.New("fenced")
		w.log.Reject(fenced)
		wantErr(t, w.commitTxn(txnRequest(producer, 5)).Get().Err, fenced)
		wantErr(t, w.end(producer, true).Get(), fenced)
		if got, err := w.stableOffset(); got != -1 || err != nil {
			t.Errorf("offset %d, %v", got, err)
		}
		if all, _ := w.C.List(ListFilter{}); len(all) != 0 {
			t.Errorf("groups are left: %+v", all)
		}
		c := coordinatortest.NewResponse[error](t)
		w.C.EndTransaction(1, Marker{}, c.Reply)
		wantErr(t, c.Get(), ErrCoordinatorNotAvailable)
	})
}

// On a log without transaction support, only transactional commits fail.
func TestPlainLog(t *testing.T) {
	log := struct{ coordinator.Log }{&memLog{}}
	withHarness(t, func(o *Options) {
		o.OpenLog = func(int32) (coordinator.Log, error) { return log, nil }
	}, func(w *harness) {
		w.mustCommit(commitRequest("g", 1))
		wantErr(t, w.commitTxn(txnRequest(producer, 5)).Get().Err, ErrCoordinatorNotAvailable)
		w.Restart()
		if got, err := w.stableOffset(); got != 1 || err != nil {
			t.Errorf("offset %d, %v", got, err)
		}
	})
}

// A group with an open transaction does not expire. Deleting the group also deletes the
// transaction's offsets.
func TestOpenTransactionKeepsItsGroup(t *testing.T) {
	withHarness(t, nil, func(w *harness) {
		w.mustCommit(commitRequest("g", 1))
		wantErr(t, w.commitTxn(txnRequest(producer, 5)).Get().Err, nil)
		w.Advance(9 * day)
		if got := w.offset("g", "orders", 0); got != 1 {
			t.Errorf("the offset is %d", got)
		}
		wantErr(t, deleteGroup(w, "g").Get(), nil)
		w.Restart()
		wantErr(t, w.end(producer, true).Get(), nil)
		for range 2 {
			if got, err := w.stableOffset(); got != -1 || err != nil {
				t.Errorf("after the delete the offset is %d, %v", got, err)
			}
			w.Restart()
		}
	})
}

// recorded is an offset with the position of its record in the log.
type recorded struct {
	offset int64
	at     int
}

// referenceOffsets replays the offsets of one group and topic by the rules of Kafka's
// OffsetMetadataManager. The later of two records wins, regardless of when their transactions end.
func referenceOffsets(
	t *testing.T, log *memLog,
) (now map[int32]recorded, open map[batch.ProducerID]map[int32]recorded) {
	now, open = map[int32]recorded{}, map[batch.ProducerID]map[int32]recorded{}
	at := 0
	err := log.ReplayEntries(func(e *Entry) error {
		at++
		if e.Marker != nil {
			for k, r := range open[e.ProducerID] {
				if existing, ok := now[k]; e.Marker.Commit && (!ok || r.at > existing.at) {
					now[k] = r
				}
			}
			delete(open, e.ProducerID)
			return nil
		}
		s, err := decodeRecord(e.Key, e.Value)
		if err != nil || !s.isOffset {
			return err
		}
		k := s.key.partition
		switch {
		case s.tombstone:
			delete(now, k)
			for _, held := range open {
				delete(held, k)
			}
		case e.ProducerID == batch.NoProducerID:
			now[k] = recorded{s.offset.offset, at}
		default:
			if open[e.ProducerID] == nil {
				open[e.ProducerID] = map[int32]recorded{}
			}
			open[e.ProducerID][k] = recorded{s.offset.offset, at}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return now, open
}

// This test runs random commits, transactions, deletions and crashes, and compares the fetched
// offsets with referenceOffsets. An offset must be unstable exactly if an open transaction could
// change it.
func TestTransactionsMatchReference(t *testing.T) {
	seed := seeds.New(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	const partitions, producers = 3, 3
	for range 60 {
		withHarness(t, nil, func(w *harness) {
			for step := range 60 {
				id := batch.ProducerID(rng.IntN(producers))
				topics := []CommitTopic{{Topic: "orders", Partitions: []CommitPartition{
					{
						Partition: rng.Int32N(partitions), Offset: int64(step),
						Metadata: strings.Repeat("m", rng.IntN(200)),
					},
				}}}
				w.log.Heal()
				if rng.IntN(3) == 0 {
					w.log.Hold()
				}
				switch rng.IntN(8) {
				case 0, 1:
					w.commit(CommitRequest{GroupID: "g", Generation: -1, RetentionMs: -1, Topics: topics})
				case 2, 3, 4:
					w.commitTxn(TxnCommitRequest{GroupID: "g", Generation: -1, ProducerID: id, Topics: topics})
				case 5, 6:
					w.end(id, rng.IntN(2) == 0)
				case 7:
					if rng.IntN(2) == 0 {
						w.C.DeleteOffsets(DeleteOffsetsRequest{GroupID: "g", Topics: []FetchTopic{
							{Topic: "orders", Partitions: []int32{topics[0].Partitions[0].Partition}},
						}}, func(CommitResponse) {})
						break
					}
					w.Close()
					w.log.Crash(rng)
					w.Open()
				}
				w.checkMemory()
				if rng.IntN(2) == 0 {
					continue
				}
				w.log.Heal()
				synctest.Wait()
				checkAgainstReference(t, w, partitions)
				if t.Failed() {
					t.Fatalf("seed %d, step %d", seed, step)
				}
			}
		})
	}
}

func checkAgainstReference(t *testing.T, w *harness, partitions int32) {
	t.Helper()
	now, open := referenceOffsets(t, w.log)
	for k := range partitions {
		r := FetchRequest{GroupID: "g", Topics: []FetchTopic{{Topic: "orders", Partitions: []int32{k}}}}
		want, ok := now[k]
		if !ok {
			want.offset = -1
		}
		mayChange := false
		for _, held := range open {
			mayChange = mayChange || held[k].at > want.at
		}
		if got := w.C.Fetch(r).Topics[0].Partitions[0]; got.Offset != want.offset {
			t.Errorf("partition %d has offset %d, the log says %d", k, got.Offset, want.offset)
		}
		r.RequireStable = true
		if got := w.C.Fetch(r).Topics[0].Partitions[0]; errors.Is(got.Err, ErrUnstableOffset) != mayChange {
			t.Errorf("partition %d: want unstable = %v, got error %v", k, mayChange, got.Err)
		}
	}
}
