package simulation

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// trafficOps are the operations of the traffic workload. The weights sum to about 1,000.
var trafficOps = []op[*traffic]{
	{"produce", 360, (*traffic).produce},
	{"retry", 60, (*traffic).retry},
	{"commit", 130, func(tr *traffic) { tr.commit() }},
	{"deliver", 130, (*traffic).deliver},
	{"idle", 70, (*traffic).idle},
	{"advance", 100, (*traffic).passTime},
	{"step back", 6, (*traffic).setClockBack},
	{"fetch", 60, (*traffic).consume},
	{"retain", 16, (*traffic).retain},
	{"clean staging", 20, (*traffic).cleanStaging},
	{"checkpoint", 8, (*traffic).checkpoint},
	{"flush index", 10, (*traffic).flushIndex},
	{"configure", 8, (*traffic).configure},
	{"replace producer", 6, (*traffic).replaceProducer},
	{"restart", 4, (*traffic).restart},
	{"cut", 6, (*traffic).cut},
	{"kill", 4, (*traffic).kill},
	{"cut soon", 12, (*traffic).cutSoon},
	{"fault", 10, (*traffic).faultSoon},
	{"compare index", 2, (*traffic).compareIndex},
}

// random runs one random operation.
func (tr *traffic) random() {
	for slices.Contains(tr.producers[:], nil) {
		tr.runOrRestart(tr.refill)
	}
	doOneOf(tr.world, tr, trafficOps)
}

// passTime advances the clock by a random duration, or to the next due time.
func (tr *traffic) passTime() {
	var ms int
	switch k := tr.rng.IntN(100); {
	case k < 30:
		ms = 1 + tr.rng.IntN(5)
	case k < 60:
		ms = 1 + tr.rng.IntN(200)
	case k < 70:
		ms = 1 + tr.rng.IntN(2000)
	case k < 80:
		ms = 1 + tr.rng.IntN(10_000)
	default: // to the next due time, or one millisecond before it
		if m := tr.m.Metrics(); m.HasNextDue {
			ms = int(int64(m.NextDue)-tr.wallMs()) - tr.rng.IntN(2)
		}
		if ms < 1 || ms > 60_000 {
			ms = 1
		}
	}
	tr.advance(ms)
}

// backMaxMs bounds how far the clock is set back. Beyond a minute, producers do not wait for their
// due-now records. The planner workload covers that case.
const backMaxMs = 50_000

func (tr *traffic) setClockBack() {
	tr.latestMs = max(tr.latestMs, tr.wallMs())
	ms := 1 + tr.rng.IntN([]int{20, 900, 5000, backMaxMs}[tr.rng.IntN(4)])
	if ms = min(ms, int(tr.wallMs()-tr.latestMs)+backMaxMs); ms > 0 {
		tr.stepBack(ms)
	}
}

// consume fetches new or old records, with a random size limit.
func (tr *traffic) consume() {
	i := int32(tr.rng.IntN(partitionCount))
	p := tr.partition(i)
	tr.next[i] = max(tr.next[i], p.LogStart())
	from := tr.next[i]
	again := tr.rng.IntN(2) == 0
	if again {
		from = p.LogStart() + batch.Offset(tr.rng.Int64N(int64(tr.next[i]-p.LogStart())+1))
	}
	next := tr.read(i, from, 1+tr.rng.IntN(20_000))
	if !again {
		tr.next[i] = next
	}
}

// retain runs retention. It first commits and reads everything, so that the oracle sees each record
// before its deletion.
func (tr *traffic) retain() {
	if !tr.commit() {
		return
	}
	tr.readAll()
	var before batch.Offset
	for i := range int32(partitionCount) {
		before += tr.partition(i).LogStart()
	}
	if !tr.act("retain", tr.m.Retain) {
		return
	}
	for i := range int32(partitionCount) {
		before -= tr.partition(i).LogStart()
	}
	if before < 0 {
		tr.totals[retentions]++
	}
}

// configure changes a topic config, which must not affect pending records.
func (tr *traffic) configure() {
	key, text := metadata.ConfigScheduleMaxDelay, ""
	switch tr.rng.IntN(6) {
	case 0, 1:
		text = []string{"", "10000", "3600000"}[tr.rng.IntN(3)]
	case 2, 3:
		key, text = metadata.ConfigScheduleEnable, []string{"", "true", "true", "false"}[tr.rng.IntN(4)]
	case 4:
		key = metadata.ConfigCompressionType
		text = []string{"", "producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"}[tr.rng.IntN(7)]
	case 5:
		key, text = metadata.ConfigRetentionMs, []string{"", "3000"}[tr.rng.IntN(2)]
	}
	tr.setConfig(key, text)
}

// setConfig sets a config; an empty text returns it to its default.
func (tr *traffic) setConfig(key, text string) {
	set := map[string]*string{key: nil}
	if text != "" {
		set[key] = &text
	}
	if !tr.act(fmt.Sprintf("set %s=%s", key, text), func() error { return tr.setConfigs(set) }) {
		return
	}
	schedules, maxDelayMs := tr.schedules, tr.maxDelayMs
	tr.learnConfigs()
	switch {
	case key == metadata.ConfigScheduleEnable && tr.schedules != (text != "false"),
		key == metadata.ConfigScheduleMaxDelay && fmt.Sprint(tr.maxDelayMs) != text && text != "",
		key != metadata.ConfigScheduleEnable && tr.schedules != schedules,
		key != metadata.ConfigScheduleMaxDelay && tr.maxDelayMs != maxDelayMs:
		tr.fail(errors.New("the configs are not what was set"))
	}
}

// learnConfigs reloads the topic's configs, because a crash leaves the outcome of a change unknown.
func (tr *traffic) learnConfigs() {
	t := tr.m.Image().TopicByID(tr.topic)
	if t == nil {
		tr.fail(errors.New("the topic is gone"))
	}
	tr.schedules, tr.maxDelayMs = t.Config.ScheduleEnable, 0
	if _, set := t.Configs[metadata.ConfigScheduleMaxDelay]; set {
		tr.maxDelayMs = t.Config.ScheduleMaxDelayMs
	}
}

func (tr *traffic) replaceProducer() {
	i := tr.rng.IntN(len(tr.producers))
	tr.logf("producer %d vanishes", tr.producers[i].id)
	tr.producers[i] = nil
	tr.refill()
}

// cut cuts the power between two operations.
func (tr *traffic) cut() {
	if !tr.quiet {
		tr.cutNow(tr.randomKeep())
	}
}

// cutSoon schedules a power cut at one of the next syncs.
func (tr *traffic) cutSoon() {
	if !tr.quiet {
		tr.cutAt(1+tr.rng.IntN(12), oneOf(tr.rng, anyPath, otherPath, otherPath, indexPath), tr.randomKeep())
	}
}

// kill ends the process, now or at one of its next file operations.
func (tr *traffic) kill() {
	switch {
	case tr.quiet:
	case tr.oneIn(2):
		tr.killNow()
	default:
		tr.killWithin(50)
	}
}

// faultSoon schedules a disk error or a full disk, in histories on a bad disk.
func (tr *traffic) faultSoon() {
	switch {
	case tr.quiet || tr.hazards.brokenDisk == 0:
	case tr.rng.IntN(2) == 0:
		tr.breakDisk(10)
	default:
		tr.fillDisk()
	}
}
