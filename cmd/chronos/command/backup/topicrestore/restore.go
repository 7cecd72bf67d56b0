package topicrestore

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const (
	// offsetsPerRequest and shareBytesPerRequest divide the position of a group between requests, so
	// that each is one write of its coordinator.
	offsetsPerRequest, shareBytesPerRequest = 200, 512 << 10
)

// Options configure Run.
type Options struct {
	Server *Server
	// Topic is the topic's name in the backup, and As its name on the server.
	Topic, As string
	// SkipsGroups leaves out the positions of the groups.
	SkipsGroups bool
	// MovesQueues restores the positions of share groups even in a copy beside its original.
	MovesQueues bool
	// IsDryRun makes all checks, and changes nothing.
	IsDryRun bool
	// Rate limits the bytes per second that are sent to the server. 0 is unlimited.
	Rate       int64
	OnProgress func(backup.Progress)
}

// Result describes a restored topic.
type Result struct {
	Topic      string            `json:"topic"`
	Backup     backup.Summary    `json:"backup"`
	Partitions int               `json:"partitions"`
	Bytes      int64             `json:"bytes"`
	Configs    map[string]string `json:"configs,omitempty"`
	// IsUnchanged is set if an earlier run has restored the topic. The fields below are then empty.
	IsUnchanged      bool         `json:"unchanged"`
	SentBytes        int64        `json:"sent_bytes"`
	OpenTransactions Transactions `json:"open_transactions"`
	// Groups names the groups that have their positions back.
	Groups []string `json:"groups"`
	// Notes are sentences for the operator.
	Notes []string `json:"notes,omitempty"`
}

// ErrUnfinished marks an error after which the server keeps what it has received.
var ErrUnfinished = errors.New("the restore is unfinished")

// Run restores a topic from a backup in a store, or resumes that restore. The topic is then held.
// Unless the error is ErrUnfinished, a failed run has changed nothing.
func Run(ctx context.Context, m *backup.Manifest, s objectstore.Store, o Options) (*Result, error) {
	src, err := newSource(m, s, o.Topic)
	if err != nil {
		return nil, err
	}
	return src.restore(ctx, s, o)
}

func (s *source) restore(ctx context.Context, from objectstore.Store, o Options) (*Result, error) {
	request := httpapi.BeginRestore{Spec: s.spec(o.As), DryRun: true}
	r := &Result{
		Topic: o.As, Backup: s.manifest.Summary, Partitions: len(request.PartitionBytes),
		Groups: []string{},
	}
	for _, bytes := range request.PartitionBytes {
		r.Bytes += bytes
	}
	var begun httpapi.BegunRestore
	begin := func() error {
		err := o.Server.call(ctx, http.MethodPost, httpapi.TopicRestoresPath, request, &begun)
		r.Configs, r.IsUnchanged = begun.Configs, begun.State == httpapi.RestoreHeld
		return err
	}
	if err := begin(); err != nil || r.IsUnchanged { // Most refusals need no data from the backup.
		return r, err
	}
	if name := metadata.ConfigRemoteStorageEnable; s.topic.Config.Remote.IsEnabled &&
		!metadata.EnablesRemote(r.Configs[name]) {
		r.Notes = append(r.Notes, "The server has no remote storage, so the topic is not tiered, and "+
			"keeps all its records on the disks.")
	}
	partitions, positions, err := s.read(ctx, from, &o, r)
	if err != nil {
		return nil, err
	}
	for _, p := range positions {
		request.Groups = append(request.Groups, p.Group)
		if len(p.Configs) > 0 {
			request.Configured = append(request.Configured, p.Group)
		}
	}
	request.DryRun = o.IsDryRun
	if err := begin(); err != nil || r.IsUnchanged {
		return r, err
	}
	for _, p := range positions {
		r.Groups = append(r.Groups, string(p.Group))
	}
	slices.Sort(r.Groups)
	if o.IsDryRun {
		return r, nil
	}
	u := newUpload(s, &o, begun.TopicID, r.Bytes)
	if err := u.run(ctx, partitions, positions, r); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnfinished, err)
	}
	return r, nil
}

// read reads all that a restore needs except for the topic's records, and checks that those exist.
func (s *source) read(
	ctx context.Context, from objectstore.Store, o *Options, r *Result,
) (partitions []*partition, positions []httpapi.RestoredPosition, err error) {
	if err = backup.CheckChunks(ctx, from, s.partitionsOf(o.Topic)); err == nil {
		partitions, r.OpenTransactions, err = s.endTransactions(ctx)
	}
	if err == nil && !o.SkipsGroups {
		positions, err = s.positions(ctx)
	}
	var renamed []httpapi.RestoredPosition
	if s.topic.Config.HoldsRuns && o.As != o.Topic {
		positions, renamed = r.renameWorkflowGroup(o, positions)
	}
	if err == nil {
		err = r.chooseQueues(ctx, o, positions)
	}
	if o.As != o.Topic && !o.MovesQueues {
		positions = r.asCopy(positions)
	}
	return partitions, append(positions, renamed...), err
}

// renameWorkflowGroup gives the group of a workflow queue the topic's new name. Only that group can
// commit the runs, so the workers of the old one would repeat their steps in vain.
func (r *Result) renameWorkflowGroup(
	o *Options, all []httpapi.RestoredPosition,
) (others, renamed []httpapi.RestoredPosition) {
	for _, p := range all {
		if !p.IsShare || string(p.Group) != o.Topic {
			others = append(others, p)
			continue
		}
		p.Group = []byte(o.As)
		renamed = append(renamed, p)
		r.Notes = append(r.Notes, fmt.Sprintf("%s is a workflow queue of its own. Its runs go on only "+
			"with workers that name it, and not with those of %s.", o.As, o.Topic))
	}
	return others, renamed
}

// chooseQueues sets o.MovesQueues if a queue's topic gets another name, and its original is gone.
// Without its position, a group that is pointed to that name would run the finished jobs again.
func (r *Result) chooseQueues(
	ctx context.Context, o *Options, all []httpapi.RestoredPosition,
) error {
	isShare := func(p httpapi.RestoredPosition) bool { return p.IsShare }
	if o.As == o.Topic || o.MovesQueues || !slices.ContainsFunc(all, isShare) {
		return nil
	}
	isGone, err := o.Server.lacks(ctx, o.Topic)
	if isGone {
		o.MovesQueues = true
		r.Notes = append(r.Notes, fmt.Sprintf("The server has no topic %s, so its share groups go on in "+
			"%s. With --no-groups, they would not.", o.Topic, o.As))
	}
	return err
}

// asCopy leaves out the positions and configs of share groups, and says who may read the copy.
func (r *Result) asCopy(all []httpapi.RestoredPosition) (kept []httpapi.RestoredPosition) {
	for _, p := range all {
		if p.IsShare {
			r.noteSkipped(string(p.Group), "its workers would run the jobs of this copy again; see --move-queues")
		} else {
			kept = append(kept, p)
		}
	}
	r.Notes = append(r.Notes, "A consumer that subscribes to a pattern reads this copy too, if the "+
		"pattern and its ACLs match "+r.Topic+".")
	return kept
}

func (r *Result) noteSkipped(group, reason string) {
	r.Notes = append(r.Notes, fmt.Sprintf("Group %q has no position, because %s.", group, reason))
}

// run completes an incoming topic. It is published last, so that no client can see it without its
// records, and no group can read it without its position.
func (u *upload) run(
	ctx context.Context, partitions []*partition, positions []httpapi.RestoredPosition, r *Result,
) error {
	if err := u.sendPartitions(ctx, partitions); err != nil {
		return err
	}
	if err := u.sendPositions(ctx, positions, r); err != nil {
		return err
	}
	for pass := 1; ; pass++ {
		var outcome httpapi.PublicationOutcome
		err := u.post(ctx, "/publish", httpapi.Publication{TopicID: u.id}, &outcome)
		r.SentBytes = u.sentBytes()
		if err != nil || outcome.Incomplete == "" {
			return err
		} else if pass == passesMax {
			return errors.New(outcome.Incomplete)
		}
		if err := u.sendPartitions(ctx, partitions); err != nil { // A broker has come back.
			return err
		}
	}
}

func (u *upload) sendPositions(
	ctx context.Context, all []httpapi.RestoredPosition, r *Result,
) error {
	for _, p := range all {
		name := string(p.Group)
		var outcome httpapi.PositionOutcome
		for _, part := range divide(p.Position) {
			body := httpapi.RestoredPosition{TopicID: u.id, Position: part, Configs: p.Configs}
			if err := u.post(ctx, "/groups", body, &outcome); err != nil {
				return fmt.Errorf("group %q: %w", name, err)
			}
		}
		if outcome.Skipped != "" {
			r.Groups = slices.DeleteFunc(r.Groups, func(g string) bool { return g == name })
			r.noteSkipped(name, outcome.Skipped)
		}
	}
	return nil
}

// divide divides a position between requests.
func divide(p groups.Position) (parts []groups.Position) {
	for rest := p.Shares; len(rest) > 0; {
		n, bytes := 1, rest[0].Bytes()
		for ; n < len(rest) && bytes+rest[n].Bytes() <= shareBytesPerRequest; n++ {
			bytes += rest[n].Bytes()
		}
		parts = append(parts, groups.Position{Group: p.Group, IsShare: true, Shares: rest[:n]})
		rest = rest[n:]
	}
	for offsets := range slices.Chunk(p.Offsets, offsetsPerRequest) {
		parts = append(parts, groups.Position{Group: p.Group, IsShare: p.IsShare, Offsets: offsets})
	}
	return parts
}
