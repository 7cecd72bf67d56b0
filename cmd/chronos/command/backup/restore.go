package backup

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/backup/restore"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const restoreHelp = `Write a data directory from a backup. This needs no running server.

The directory must be empty, or come from an earlier restore on which no server has run. If the
command is interrupted, run it again to resume. Then start chronos serve on the directory. The
server delivers no scheduled records until you run chronos restore finish.

Without --peers, the directory is for a single node. For a cluster of any size, run the command once
for each broker, with its --node-id and the same --backup, --peers, --topic and --name.

With --follow, the command keeps the directory at the newest backup, for a standby site. Add
--http-addr to monitor it.

For tiered topics, give the --remote-storage of the new server. Their older records then go there.
Without it, all records go to the directory, and tiering is turned off.

` + locationHelp

// restoration holds the command line of chronos restore.
type restoration struct {
	command
	followFlags
	o             restore.Options
	nodeID        int64
	cluster       config.Cluster
	topics        []string
	remoteStorage string
	follows       bool
	skipIfStarted bool
}

// NewRestore returns the chronos restore command.
func NewRestore(c clock.Clock) *cobra.Command {
	r := &restoration{
		Command: remote.New(c), clock: c, o: restore.Options{FS: vfs.OS(), Clock: c},
		nodeID: config.Default().NodeID,
	}
	cmd := &cobra.Command{
		Use:   "restore LOCATION --data-dir DIR",
		Short: "Write a data directory from a backup, or keep a standby directory up to date",
		Long:  restoreHelp,
		Example: "  chronos restore /mnt/backups/chronos --data-dir /var/lib/chronosdb\n" +
			"  chronos restore s3://backups/chronos --data-dir ./drill --topic orders\n" +
			"  chronos restore s3://backups/chronos --data-dir /var/lib/chronosdb --follow \\\n" +
			"    --node-id 2 --peers 1@kafka1:9093,2@kafka2:9093,3@kafka3:9093",
		Args: r.check,
		// Without this, a command that has subcommands does not complete paths.
		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault),
		RunE: func(cmd *cobra.Command, args []string) error {
			return explainSignal(cmd.Context(), r.run(cmd, args[0]),
				"run the same command again to resume")
		},
	}
	r.register(cmd.Flags())
	cmd.SetFlagErrorFunc(restoreFlagError)
	cmd.AddCommand(newFinish(&r.Command))
	return r.NewCommand(cmd)
}

func (r *restoration) register(flags *pflag.FlagSet) {
	flags.Var(flagvalue.Directory(&r.o.DataDir), "data-dir",
		"the directory to write; created if missing (required)")
	flags.Var(backupID(&r.o.BackupID), "backup",
		"the backup to restore (default: the newest complete one)")
	flags.BoolVar(&r.o.AllowPartial, "allow-partial", false,
		"restore the partitions that a partial backup lacks as empty ones")
	flags.StringArrayVarP(&r.topics, "topic", "t", nil,
		"restore only this `topic`; may be repeated (default: all topics)")
	flags.Var(flagvalue.Integer(&r.nodeID, 0, math.MaxInt32), "node-id",
		"ID of the server that will use the directory")
	flags.Var(flagvalue.Optional(flagvalue.Text(&r.cluster.Peers, "brokers")), "peers",
		"all brokers of the new cluster, as 1@host:9093,2@host:9093,3@host:9093")
	flags.Var(flagvalue.Text(&r.o.Name, "name"), "name",
		"a name that distinguishes two clusters with the same backup and --peers")
	flags.Var(flagvalue.Optional(flagvalue.Text(&r.remoteStorage, "LOCATION")), "remote-storage",
		"the remote storage of the new server, for the older records of tiered topics")
	flags.BoolVar(&r.follows, "follow", false, "keep running, and restore each new backup")
	r.followFlags.register(flags)
	flags.BoolVar(&r.skipIfStarted, "skip-if-started", false,
		"succeed without a change if a server has already run on the directory")
	r.s3.register(flags)
}

// restoreFlagError is the flag error function of chronos restore and chronos restore finish. Unlike
// usage.CommandFlagError, it does not take the LOCATION for an unknown subcommand.
func restoreFlagError(cmd *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	switch words := cmd.Flags().Args(); {
	case ok && cmd.Name() == "finish" && unknown.GetSpecifiedName() == "data-dir":
		return usage.Errorf("chronos restore finish takes no --data-dir, because it talks to the " +
			"running server; to restore from a directory that is called finish, write ./finish")
	case ok && cmd.HasSubCommands() && len(words) > 0 && isNearFinish(words[0]):
		return usage.HelpOrNearest(cmd, words)
	default:
		return usage.FlagError(cmd.Flags(), err)
	}
}

func isNearFinish(word string) bool {
	return !strings.Contains(word, "/") && usage.Nearest(word, []string{"finish"}) != ""
}

// check validates the command line, and completes r.o.
func (r *restoration) check(cmd *cobra.Command, args []string) (err error) {
	switch has := cmd.Flags().Changed; {
	case len(args) == 0:
		return usage.Errorf("chronos restore requires a LOCATION, as in chronos restore /mnt/backups " +
			"--data-dir DIR; see --help")
	case !has("data-dir") && isNearFinish(args[0]):
		return usage.HelpOrNearest(cmd, args)
	case len(args) > 1 && args[1] == "finish":
		return usage.Errorf("chronos restore finish takes no LOCATION; it talks to the running server")
	case len(args) > 1:
		return usage.Errorf("chronos restore takes one LOCATION; name the target with --data-dir DIR, " +
			"and a backup with --backup ID")
	case !has("data-dir"):
		return usage.Errorf("--data-dir is required; name an empty directory for the restored server")
	case r.follows && r.o.BackupID != "":
		return usage.Errorf("--follow always restores the newest backup; leave out --backup or --follow")
	}
	if err := r.checkFollowFlags(cmd.Flags()); err != nil {
		return err
	}
	for _, list := range r.topics {
		for topic := range strings.SplitSeq(list, ",") {
			if topic = strings.TrimSpace(topic); topic == "" {
				return usage.Errorf("--topic is empty; name a topic, or leave the flag out for all topics")
			}
			r.o.Topics = append(r.o.Topics, topic)
		}
	}
	r.o.NodeID = int32(r.nodeID)
	r.o.Peers, err = r.cluster.PeerList()
	switch {
	case err != nil:
		return err
	case len(r.o.Peers) > 0 && !cmd.Flags().Changed("node-id"):
		return usage.Errorf("--peers requires --node-id, which says for which broker the directory is")
	case len(r.o.Peers) > 0 && r.o.Peers[r.o.NodeID] == "":
		return usage.Errorf("--peers does not list --node-id %d; correct one of them", r.nodeID)
	}
	return cmp.Or(checkApart(args[0], r.o.DataDir), r.checkRemote(args[0]))
}

func (r *restoration) run(cmd *cobra.Command, location string) error {
	// The location may no longer exist by the time that a restored server restarts.
	err := restore.CheckTarget(r.o.FS, r.o.DataDir)
	if errors.Is(err, restore.ErrStarted) && r.skipIfStarted {
		return r.printStarted(cmd)
	} else if err != nil {
		return err
	}
	s, err := openStore(cmd.Context(), r.clock, location, r.s3)
	if err == nil {
		err = r.openRemote(cmd.Context())
	}
	if err != nil {
		return err
	}
	m := newMeter(cmd, r.clock, "restored")
	defer m.end()
	r.o.Lock = new(r.sharedLock(m))
	r.o.OnProgress = m.show
	if r.follows {
		err = r.follow(cmd, s, m)
	} else {
		err = r.once(cmd, s, m)
	}
	if errors.Is(err, restore.ErrInvalid) {
		return usage.Errorf("%v", err)
	}
	return explainDamage(err)
}

// explainDamage adds the remedy to an error about a chunk or a manifest.
func explainDamage(err error) error {
	if !errors.Is(err, backup.ErrMissing) && !errors.Is(err, backup.ErrDamaged) {
		return err
	}
	return fmt.Errorf("%w; run chronos backup verify --all, then restore an intact backup with "+
		"--backup, or the intact topics with --topic", err)
}

func (r *restoration) once(cmd *cobra.Command, s objectstore.Store, m *meter) error {
	began := r.clock.Elapsed()
	result, err := restore.Run(cmd.Context(), s, r.o)
	m.end()
	if err != nil {
		return err
	}
	return r.printRestored(r.Printer(cmd), result, r.clock.Elapsed()-began)
}
