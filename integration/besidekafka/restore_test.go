package besidekafka

import (
	"regexp"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func (h home) restore(s *harness.Server) {
	s.Kill()
	s.Wipe()
	h.run(0, "chronos restore ./backup --data-dir", s.DataDir())
	s.Up()
}

// resume restarts a relay as its problem says.
func (r *relay) resume(problem string) {
	must(r.t, r.Stop())
	r.command += " " + regexp.MustCompile(`--resume \S+`).FindString(problem)
	r.up()
}

func checkRestoredSource(t *testing.T, kafka string) {
	h, s, k := newHome(t), harness.Start(t, harness.Options{}), at(t, kafka)
	c, r := at(t, s.Addr()), h.relay(s.Addr(), kafka, "restored")
	c.send("restored", "a", "b")
	h.run(0, "chronos backup create ./backup --bootstrap", s.Addr())
	c.send("restored", "lost1", "lost2")
	r.awaitCopied(4)
	h.restore(s)
	h.run(0, "chronos restore finish --overdue deliver --bootstrap", s.Addr())
	c.send("restored", "new1", "new2", "new3") // The log grows past the position.
	problem := r.awaitProblem("the source was restored", "--resume")
	k.want("restored", "a", "b", "lost1", "lost2")
	r.resume(problem)
	k.want("restored", "a", "b", "lost1", "lost2", "new1", "new2", "new3")
	r.awaitWell("active")
}

// The relay repeats the schedules and cancellations that the restore has lost, and nothing else.
func checkRestoredTarget(t *testing.T, kafka string) {
	h, s, k := newHome(t), harness.Start(t, harness.Options{}), at(t, kafka)
	k.produce("refill", record("k", "a"), record("k", "x", "chronos-schedule-delay", "1d", "chronos-schedule-id", "id-x"))
	r := h.relay(kafka, s.Addr(), "refill")
	r.awaitCopied(2)
	h.run(0, "chronos backup create ./backup --bootstrap", s.Addr())
	k.produce("refill", record("k", "b"), record("k", "", "chronos-schedule-cancel", "id-x"),
		record("k", "y", "chronos-schedule-delay", "1d", "chronos-schedule-id", "id-y"))
	r.awaitCopied(5)
	h.restore(s)
	k.send("refill", "c")
	at(t, s.Addr()).want("refill", "a", "b", "c")
	h.run(0, "chronos restore finish --overdue deliver --bootstrap", s.Addr())
	pending := h.run(0, "chronos schedule list --topic refill --bootstrap", s.Addr())
	if ids := regexp.MustCompile(`id-\w`).FindAllString(pending, -1); len(ids) != 1 || ids[0] != "id-y" {
		t.Errorf("only id-y should be pending:\n%s", pending)
	}
	r.awaitWell("active")
}

// The position stays when only the target is restored, so the topic lacks what was copied since its backup.
func checkRestoredTargetTopic(t *testing.T, kafka string) {
	h, s, k := newHome(t), harness.Start(t, harness.Options{}), at(t, kafka)
	k.send("alone", "a")
	r := h.relay(kafka, s.Addr(), "alone")
	r.awaitCopied(1)
	h.run(0, "chronos backup create ./backup --bootstrap", s.Addr())
	k.send("alone", "b")
	r.awaitCopied(2)
	h.run(0, "chronos topic delete alone --yes --bootstrap", s.Addr())
	h.run(0, "chronos topic restore alone ./backup --bootstrap", s.Addr())
	problem := r.awaitProblem("topic alone was restored", "--resume")
	r.command += " --start earliest"
	r.resume(problem)
	at(t, s.Addr()).want("alone", "a", "a", "b")
}

// A copied disk keeps its IDs, and the relay never sees a log that ends before its position.
func checkOlderDisk(t *testing.T, kafka string) {
	h, s, k := newHome(t), harness.Start(t, harness.Options{}), at(t, kafka)
	c := at(t, s.Addr())
	c.send("copied", "a")
	s.Stop()
	h.run(0, "cp -a", s.DataDir(), "older")
	s.Up()
	c.send("copied", "lost1", "lost2")
	r := h.relay(s.Addr(), kafka, "copied")
	r.awaitCopied(3)
	must(t, r.Stop())
	s.Stop()
	s.Wipe()
	h.run(0, "cp -a older/.", s.DataDir())
	s.Up()
	c.send("copied", "new1", "new2", "new3")
	r.up()
	problem := r.awaitProblem("offset 2 is not the one that was copied", "go on at offset 0", "--resume")
	k.want("copied", "a", "lost1", "lost2")
	r.resume(problem)
	k.want("copied", "a", "lost1", "lost2", "a", "new1", "new2", "new3")
	r.awaitWell("active")
}
