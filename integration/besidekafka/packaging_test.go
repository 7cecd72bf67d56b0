package besidekafka

import (
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// checkUnit runs the unit's command with the settings in its comment.
func checkUnit(t *testing.T, kafka string) {
	h, s, httpAddr := newHome(t), harness.Start(t, harness.Options{}), freeAddr(t)
	unit := strings.NewReplacer("/usr/bin/", h.dir+"/bin/", "kafka.example:9092", kafka, "localhost:9092", s.Addr(),
		"localhost:8181", httpAddr, "reminders", "unit").Replace(readFile(t, "../../packaging/chronosdb-relay@.service"))
	m := regexp.MustCompile(`(RELAY_ARGS=".*")(?s:.*)\nExecStart=(.*)`).FindStringSubmatch(unit)
	r := relay{home: h, command: m[1] + "; exec " + m[2], httpAddr: httpAddr}
	r.up()
	r.awaitWell("active")
	at(t, kafka).send("unit.in", "a")
	at(t, kafka).want("unit", "a")
	must(t, r.Stop())
}

// checkDeployment runs the manifest's containers as processes, with its profiles and the page's ACLs.
func (s secured) checkDeployment(t *testing.T) {
	h := s.addUser(t, "relay", "", append(pageACLs(t, "source"), pageACLs(t, "target")...))
	httpAddr := freeAddr(t)
	manifest := yaml.NewDecoder(strings.NewReader(strings.NewReplacer("/secrets", h.dir, "kafka.example:9093", s.kafka,
		"chronosdb:9092", s.chronos, "0.0.0.0:8181", httpAddr,
	).Replace(readFile(t, "../../packaging/relay-kubernetes.yaml"))))
	var configMap struct{ Data map[string]string }
	type pod struct{ Containers []struct{ Args []string } }
	var deployment struct {
		Spec struct{ Template struct{ Spec pod } }
	}
	must(t, manifest.Decode(&configMap))
	must(t, manifest.Decode(&deployment))
	h.write("chronos/profiles.yaml", configMap.Data["profiles.yaml"])
	s.as(t, "admin").produce("reminders.in", record("k", "later", "chronos-schedule-delay", "1d"),
		record("k", "soon", "chronos-schedule-delay", "1s"))
	for _, c := range deployment.Spec.Template.Spec.Containers {
		r := relay{home: h, command: "exec chronos " + strings.Join(c.Args, " "), httpAddr: httpAddr}
		r.up()
		r.awaitWell("active")
	}
	s.as(t, "admin").want("reminders", "soon")
}
