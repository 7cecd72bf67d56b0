package queue

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	day = 24 * time.Hour
	// forever is the retention or the timeout that a config writes as -1.
	forever = -time.Millisecond
	// backoffLimit and factorLimit are the server's limits, and partitionsLimit is Kafka's.
	backoffLimit, factorLimit, partitionsLimit = 365 * day, 1000, 10_000
	// backoffGrowth is how far a wait may grow if no maximum is given, and the usual one would stop it
	// sooner. The default factor then applies twice.
	backoffGrowth = 10

	// ConfigAttempts is the group config that limits the attempts of a job.
	ConfigAttempts = "share.delivery.count.limit"
	configLock     = "share.record.lock.duration.ms"
)

// options holds the command line of chronos queue create.
type options struct {
	flags                *pflag.FlagSet
	name, group          string
	partitions, replicas int64
	attempts             int64
	backoff, backoffMax  time.Duration
	factor, jitter       float64
	retention            time.Duration // of dead letters
	lock, timeout        time.Duration
	limits               Limits
	dryRun               bool
	holdsRuns            bool
	runRetention         time.Duration
	// declared is the zero value unless the settings come from a file.
	declared declaration
	// isChange means that the queue exists, and that a flag which is not set has no default.
	// settingFlags then names all flags but --group and --dry-run.
	isChange     bool
	settingFlags []string
}

// newOptions returns the defaults. The retries outlast an outage of almost two hours. The default
// retention applies only to the dead letters of jobs that were redriven, dropped or cancelled.
func newOptions() *options {
	return &options{
		partitions: 6, attempts: 10, backoff: time.Second, factor: 3, backoffMax: time.Hour,
		jitter: 0.2, retention: queues.LetterRetention, timeout: metadata.TimeoutDefault,
	}
}

func (o *options) register(f *pflag.FlagSet) {
	o.flags = f
	f.Var(flagvalue.Name(&o.group), "group", "ID of the share group (default NAME)")
	f.Var(flagvalue.Integer(&o.partitions, 1, partitionsLimit), "partitions",
		"number of partitions of the topic")
	f.Var(flagvalue.Integer(&o.replicas, 1, math.MaxInt16), "replicas",
		"replication factor of both topics (default: the server's)")
	f.Var(flagvalue.Integer(&o.attempts, 1, math.MaxInt16), "attempts",
		"attempts before a job is dead-lettered, within the server's bounds")
	f.Var(flagvalue.Duration(&o.lock, time.Millisecond, day), "lock",
		"how long a worker holds a job without renewing it (default: the server's, 30s)")
	f.Var(orForever(&o.timeout, metadata.TimeoutMax, "from 1s to 365d, such as 2m or 12h"), "timeout",
		"how long an attempt may take, or forever")
	f.Var(flagvalue.Duration(&o.backoff, 0, backoffLimit), "backoff",
		"wait before the first retry; 0 retries at once")
	f.Var(number(&o.factor, 1, factorLimit), "backoff-factor", "growth of the wait with each attempt")
	f.Var(flagvalue.Duration(&o.backoffMax, 0, backoffLimit), "backoff-max",
		"longest wait; the default grows to 10 times --backoff")
	f.Var(number(&o.jitter, 0, 1), "backoff-jitter",
		"random addition to each wait; 0.2 adds up to 20%")
	f.Var(orForever(&o.retention, 100*365*day, "of at least 1s, such as 12h or 90d"),
		"dead-letter-retention",
		"delete dead jobs after this time, or keep them forever (default: until redriven or dropped)")
	f.Lookup("dead-letter-retention").DefValue = ""
	for _, r := range o.limits.rows() {
		r.register(f)
	}
	o.registerWorkflows(f)
	commonflag.DryRun(f, &o.dryRun)
}

func number(target *float64, lo, hi float64) *flagvalue.Value[float64] {
	return &flagvalue.Value[float64]{
		Target: target, Kind: "number",
		Parse: func(text string) (float64, error) {
			if n, err := strconv.ParseFloat(text, 64); err == nil && n >= lo && n <= hi {
				return n, nil
			}
			return 0, fmt.Errorf("want a number from %g to %g, with a point before its decimals", lo, hi)
		},
		Format: func(n float64) string { return strconv.FormatFloat(n, 'g', -1, 64) },
	}
}

// orForever accepts forever, or a duration from a second to longest, which want describes.
func orForever(
	target *time.Duration, longest time.Duration, want string,
) *flagvalue.Value[time.Duration] {
	v := flagvalue.Duration(target, time.Second, longest)
	parse := v.Parse
	v.Parse = func(text string) (time.Duration, error) {
		if text == "forever" || text == "-1" {
			return forever, nil
		}
		if d, err := parse(text); err == nil {
			return d, nil
		}
		return 0, fmt.Errorf("want a duration %s, or forever", want)
	}
	v.Format = flagvalue.SpanText
	return v
}

func rate(target *string) *flagvalue.Value[string] {
	v := flagvalue.Text(target, "rate")
	v.Parse = func(text string) (string, error) {
		if _, ok := metadata.ParseRate(text); !ok || flagvalue.HasUnitM(text) {
			return "", errors.New(
				"want jobs per s, min, h or d, such as 100/s, 30/min or 100/10s, or 0 for no limit")
		}
		return text, nil
	}
	return v
}

// shapesBackoff has the flags that have no effect without a backoff.
var shapesBackoff = []string{"backoff-factor", "backoff-max", "backoff-jitter"}

func checkName(name string) error {
	if err := metadata.ValidTopicName(name); err != nil {
		return usage.Errorf("NAME must be a topic name: %v", err)
	}
	if strings.HasPrefix(name, "__") {
		return usage.Errorf("NAME must not begin with __, as internal topics do")
	}
	return nil
}

// check validates the queue's name and the combination of the flags, and fills in the defaults that
// depend on others.
func (o *options) check(name string) error {
	o.name, o.group = name, cmp.Or(o.group, name)
	mayBeGroup := o.isChange && o.group == name
	if err := checkName(name); err != nil && !mayBeGroup {
		return err
	}
	if err := o.checkWorkflows(); err != nil {
		return err
	}
	for _, flag := range shapesBackoff {
		if o.backoff == 0 && o.flags.Changed(flag) {
			return usage.Errorf("--%s has no effect with --backoff 0; remove one of them", flag)
		}
	}
	if n := o.limits.KeyConcurrencyLimit; n > 1 && o.limits.KeyOrdering {
		return usage.Errorf("--key-concurrency %d has no effect with --ordered, which runs one job of a "+
			"key at a time; remove one of them", n)
	}
	if o.backoff%time.Millisecond != 0 || o.backoffMax%time.Millisecond != 0 {
		return usage.Errorf("--backoff and --backoff-max must be whole milliseconds")
	}
	if o.timeout%time.Millisecond != 0 {
		return usage.Errorf("--timeout must be whole milliseconds")
	}
	hasBackoff := !o.isChange || o.flags.Changed("backoff")
	if hasBackoff && o.backoff > o.backoffMax && o.flags.Changed("backoff-max") {
		return usage.Errorf("--backoff %s is longer than --backoff-max %s; change one of them",
			flagvalue.SpanText(o.backoff), flagvalue.SpanText(o.backoffMax))
	}
	if o.limits.holdInOnePartition() && !o.flags.Changed("partitions") {
		o.partitions = 1
	}
	if !o.flags.Changed("backoff-max") {
		o.backoffMax = max(o.backoffMax, min(backoffGrowth*o.backoff, backoffLimit))
	}
	return nil
}

// liftMaximum lets the default maximum replace the group's own if a new backoff reaches that, so
// that the waits still grow. A queue whose backoff stays keeps its maximum.
func (o *options) liftMaximum(group []setting, c current) {
	stored, err := strconv.ParseInt(c.values[metadata.ConfigRetryMax], 10, 64)
	first := o.chosen("backoff", metadata.ConfigRetryBackoff, o.backoff)
	isNew := first.isRequired && !first.matches(c.values[first.name])
	mayReplace := o.isChange || o.declared.isGiven
	if err != nil || !isNew || !mayReplace || o.backoff == 0 || o.backoff.Milliseconds() < stored {
		return
	}
	for i := range group {
		if s := &group[i]; s.name == metadata.ConfigRetryMax {
			s.isImplied, s.replaces = true, true
		}
	}
}

// chosen returns a setting that is required if its flag was given, and otherwise only a default.
func (o *options) chosen(flag, name string, value any) setting {
	switch v := value.(type) {
	case time.Duration:
		value = v.Milliseconds()
	case float64:
		value = metadata.FormatDouble(v)
	}
	s := setting{name: name, value: fmt.Sprint(value), isRequired: o.flags.Changed(flag)}
	if s.isRequired {
		s.key = flag
	}
	return s
}

// deletesOnly is required of both topics, because compaction would remove all but the last job of
// each key.
var deletesOnly = setting{name: metadata.ConfigCleanupPolicy, value: "delete", isRequired: true}

func (o *options) topicSettings() []setting {
	all := []setting{
		o.chosen("partitions", SettingPartitions, o.partitions),
		{name: metadata.ConfigRetentionWaits, value: "true", isRequired: true, isHarmless: true},
		deletesOnly,
	}
	return slices.Concat(all, o.workflowSettings(), o.replicaSettings())
}

func (o *options) deadLetterSettings() []setting {
	if o.holdsRuns {
		return nil
	}
	all := []setting{
		{name: SettingPartitions, value: "1"},
		{name: metadata.ConfigDeadLetterQueue, value: "true", isRequired: true, isHarmless: true},
		o.chosen("dead-letter-retention", metadata.ConfigRetentionMs, o.retention),
		{name: metadata.ConfigRetentionBytes, value: "-1"}, // The server's default may be a limit.
		deletesOnly,
	}
	if o.flags.Changed("dead-letter-retention") {
		all = append(all, setting{
			name: metadata.ConfigRetentionWaits, value: strconv.FormatBool(o.retention == forever),
			isRequired: true, isImplied: true,
		})
	}
	return append(all, o.replicaSettings()...)
}

func (o *options) replicaSettings() []setting {
	if o.replicas == 0 {
		return nil
	}
	return []setting{o.chosen("replicas", SettingReplicas, o.replicas)}
}

func (o *options) groupSettings(deadLetterTopic string) []setting {
	var limits []setting
	for _, r := range o.limits.rows() {
		text, _ := r.text()
		limits = append(limits, o.chosen(r.flag, r.config, strings.ToLower(text)))
	}
	limits = append(limits, o.chosen("lock", configLock, o.lock),
		o.chosen("timeout", metadata.ConfigShareTimeout, o.timeout))
	limits = append(limits,
		setting{name: metadata.ConfigShareWorkflows, value: "true", isRequired: o.holdsRuns})
	limits = slices.DeleteFunc(limits, func(s setting) bool { return !s.isRequired })
	return slices.Concat([]setting{
		{name: metadata.ConfigShareOffsetReset, value: "earliest", isRequired: true},
		{name: metadata.ConfigShareIsolation, value: "read_committed", isRequired: true},
		{name: metadata.ConfigDeadLetterTopic, value: deadLetterTopic, isRequired: true},
		o.chosen("attempts", ConfigAttempts, o.attempts),
		o.chosen("backoff", metadata.ConfigRetryBackoff, o.backoff),
		o.chosen("backoff-factor", metadata.ConfigRetryFactor, o.factor),
		o.chosen("backoff-max", metadata.ConfigRetryMax, o.backoffMax),
		o.chosen("backoff-jitter", metadata.ConfigRetryJitter, o.jitter),
	}, limits, o.derivedSettings())
}

// derivedSettings returns the group's defaults that have no flag, or that follow from other flags.
func (o *options) derivedSettings() []setting {
	all := []setting{{name: metadata.ConfigShareExact, value: "true"}}
	kafka := metadata.DefaultShareLimits().Numbers
	if b := kafka[metadata.ShareDeliveryLimit]; o.attempts < b.Min || o.attempts > b.Max ||
		o.lock.Milliseconds() > kafka[metadata.ShareLockDuration].Max {
		all = append(all, setting{name: metadata.ConfigShareWideBounds, value: "true"})
	}
	if o.limits.KeyOrdering && !o.flags.Changed("fair") {
		all = append(all, setting{name: metadata.ConfigShareFairness, value: "true"})
	}
	return all
}
