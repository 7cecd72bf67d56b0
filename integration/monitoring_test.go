package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.yaml.in/yaml/v3"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	alertRulesFile = "../packaging/prometheus-alerts.yaml"
	alertCasesFile = "testdata/alert_cases.yaml"
	dashboardFile  = "../packaging/grafana-dashboard.json"
)

type alertRule struct {
	Alert, Record, Expr string
	Labels, Annotations map[string]string
}

type alertCase struct {
	Name   string
	Input  []struct{ Series string } `yaml:"input_series"`
	Checks []struct {
		Firing []struct{ Labels string } `yaml:"exp_samples"`
	} `yaml:"promql_expr_test"`
}

// promQuery is a PromQL expression, and the legend or annotation that shows its labels.
type promQuery struct{ where, expr, template string }

func decodeMonitoringFile(t *testing.T, path string, decode func([]byte, any) error, into any) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err == nil {
		err = decode(data, into)
	}
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
}

func alertRules(t *testing.T) (rules []alertRule) {
	t.Helper()
	var file struct{ Groups []struct{ Rules []alertRule } }
	decodeMonitoringFile(t, alertRulesFile, yaml.Unmarshal, &file)
	for _, g := range file.Groups {
		rules = append(rules, g.Rules...)
	}
	return rules
}

func alertCases(t *testing.T) []alertCase {
	t.Helper()
	var file struct{ Tests []alertCase }
	decodeMonitoringFile(t, alertCasesFile, yaml.Unmarshal, &file)
	return file.Tests
}

// dashboardQueries returns the queries of the panels and variables, as Grafana would send them.
func dashboardQueries(t *testing.T) (queries []promQuery) {
	t.Helper()
	type panel struct {
		Type, Title string
		Panels      []panel // of a collapsed row
		Targets     []struct{ Expr, LegendFormat string }
	}
	var file struct {
		Panels     []panel
		Templating struct {
			List []struct{ Name, Type, Query string }
		}
	}
	decodeMonitoringFile(t, dashboardFile, json.Unmarshal, &file)
	expand := strings.NewReplacer("$__rate_interval", "1m", "$job", "chronosdb", "$instance", ".*").Replace
	for _, p := range file.Panels {
		if len(p.Panels) > 0 || len(p.Targets) == 0 && p.Type != "row" {
			t.Errorf("%s is a collapsed row, or has no query", p.Title)
		}
		for _, target := range p.Targets {
			if strings.Count(target.Expr, "{") != strings.Count(target.Expr, `{job="$job"`) {
				t.Errorf("%s: a selector does not begin with the job: %s", p.Title, target.Expr)
			}
			queries = append(queries, promQuery{p.Title, expand(target.Expr), target.LegendFormat})
		}
	}
	for _, v := range file.Templating.List {
		if m := regexp.MustCompile(`^label_values\((.+), (\w+)\)$`).FindStringSubmatch(v.Query); m != nil {
			queries = append(queries, promQuery{"$" + v.Name, expand(m[1]), "{{" + m[2] + "}}"})
		} else if v.Type != "datasource" {
			t.Errorf("the variable %s has the unknown query %q", v.Name, v.Query)
		}
	}
	return queries
}

func promtool(t *testing.T, args ...string) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		harness.Missing(t, "promtool is not installed (Debian has it in the package promtool or prometheus)")
	}
	if out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func TestAlertRules(t *testing.T) {
	harness.Parallel(t)
	cases := alertCases(t)
	for _, r := range alertRules(t) {
		if r.Alert == "" {
			continue
		}
		if !slices.Contains([]string{"warning", "critical"}, r.Labels["severity"]) ||
			r.Annotations["summary"] == "" || r.Annotations["remedy"] == "" {
			t.Errorf("%s lacks a severity, a summary or a remedy", r.Alert)
		}
		fires, isQuiet := false, false
		for _, c := range cases {
			if !strings.HasPrefix(c.Name, r.Alert+" ") || len(c.Input) == 0 || len(c.Checks) == 0 {
				continue
			}
			expected := ""
			for _, check := range c.Checks {
				for _, sample := range check.Firing {
					expected += sample.Labels
				}
			}
			fires, isQuiet = fires || strings.Contains(expected, `"`+r.Alert+`"`), isQuiet || expected == ""
		}
		if !fires || !isQuiet {
			t.Errorf("%s needs a firing case and a quiet case in %s", r.Alert, alertCasesFile)
		}
	}
	promtool(t, "check", "rules", "--lint-fatal", alertRulesFile)
	promtool(t, "test", "rules", alertCasesFile)
}

// TestDashboardQueriesParse gives each query to promtool as a recording rule.
func TestDashboardQueriesParse(t *testing.T) {
	harness.Parallel(t)
	text := "groups:\n- name: dashboard\n  rules:\n"
	for i, q := range dashboardQueries(t) {
		name := regexp.MustCompile(`\W+`).ReplaceAllString(q.where, "_")
		text += fmt.Sprintf("  - {record: 'panel:%s:%d', expr: %q}\n", name, i, q.expr)
	}
	path := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	promtool(t, "check", "rules", path)
}

// These patterns cover the PromQL that the rules and the dashboard use. Any word that is not a
// function, a label or an operator counts as a metric, so that unknown syntax fails the test.
var (
	promToken = regexp.MustCompile(`"[^"]*"|\[\w+\]|\d[\w.]*|` +
		`(?:\w+ )?\b(?:by|on|without|ignoring) \(([^)]*)\)|\w+\(|([\w:]+)(?:\{([^}]*)\})?`)
	promMatcher   = regexp.MustCompile(`(\w+)(=~|!~|!=|=)"([^"]*)"`)
	templateLabel = regexp.MustCompile(`(?:\$labels\.|\{\{)(\w+)`)
	promOperators = []string{"and", "or", "unless", "offset"}
	// freeLabels have values that users choose.
	freeLabels = []string{"subject", "job", "instance", "topic", "group", "queue", "consumergroup", "backups"}
)

// exportedSeries has the values of each label of each metric.
type exportedSeries map[string]map[string][]string

func (e exportedSeries) add(samples harness.Metrics) {
	for sample := range samples {
		name, labels, _ := strings.Cut(sample, "{")
		if e[name] == nil {
			e[name] = map[string][]string{"job": nil, "instance": nil, "backups": nil} // Prometheus adds these.
		}
		for _, m := range promMatcher.FindAllStringSubmatch(labels, -1) {
			e[name][m[1]] = append(e[name][m[1]], m[3])
			if m[1] == "le" && !strings.Contains(m[3], ".") {
				e[name]["le"] = append(e[name]["le"], m[3]+".0") // as Prometheus 3 stores it
			}
		}
	}
}

// check returns an error for each metric, label and label value of q that is not exported.
func (e exportedSeries) check(q promQuery) error {
	var errs []error
	var used []string
	available := map[string][]string{}
	for _, token := range promToken.FindAllStringSubmatch(q.expr, -1) {
		used = append(used, strings.Fields(strings.ReplaceAll(token[1], ",", " "))...)
		name := token[2]
		if name == "" || slices.Contains(promOperators, name) {
			continue
		}
		if e[name] == nil {
			errs = append(errs, fmt.Errorf("%s: the metric %s is not exported", q.where, name))
		}
		maps.Copy(available, e[name])
		for _, m := range promMatcher.FindAllStringSubmatch(token[3], -1) {
			values, ok := e[name][m[1]]
			for value := range strings.SplitSeq(m[3], "|") {
				if !ok || !slices.Contains(freeLabels, m[1]) && !slices.Contains(values, value) {
					errs = append(errs, fmt.Errorf("%s: %s{%s=%q} is not exported", q.where, name, m[1], value))
				}
			}
		}
	}
	for _, m := range templateLabel.FindAllStringSubmatch(q.template, -1) {
		used = append(used, m[1])
	}
	for _, label := range used {
		if _, ok := available[label]; !ok {
			errs = append(errs, fmt.Errorf("%s: no metric has the label %s", q.where, label))
		}
	}
	return errors.Join(errs...)
}

func TestMonitoringCheckFindsMistakes(t *testing.T) {
	e := exportedSeries{}
	e.add(harness.Metrics{`jobs_total{state="dead"}`: 1})
	const good = `sum by (job, state) (rate(jobs_total{state=~"dead"}[5m] offset 1m)) > 0.5 # {{ $labels.state }}`
	for i, word := range []string{"", "job,", "state)", "jobs_total", "state=", "dead", "state }}"} {
		text := good
		if i > 0 {
			text = strings.Replace(good, word, "x"+word, 1)
		}
		expr, template, _ := strings.Cut(text, "#")
		if err := e.check(promQuery{"query", expr, template}); (err != nil) != (i > 0) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// TestMonitoringUsesExportedMetrics compares the rules, the input of their cases and the dashboard
// with the samples of real servers.
func TestMonitoringUsesExportedMetrics(t *testing.T) {
	harness.Parallel(t)
	exported, queries := exportedSeries{}, dashboardQueries(t)
	exported.add(harness.Metrics{"up": 1})
	for _, r := range alertRules(t) {
		if r.Record != "" {
			exported.add(harness.Metrics{r.Record: 1})
		}
		queries = append(queries, promQuery{r.Alert + r.Record, r.Expr, r.Annotations["summary"] + r.Annotations["remedy"]})
	}
	for _, c := range alertCases(t) {
		for _, input := range c.Input {
			queries = append(queries, promQuery{where: c.Name, expr: input.Series})
		}
	}
	exported.add(harness.NewSecurity(t).Start().Metrics())
	brokers := harness.StartCluster(t, 3, certificateArgs(t)...).Brokers
	location := t.TempDir()
	backUpTo(t, brokers[0], location)
	exported.add(startStandby(t, location, t.TempDir()).awaitHealth(http.StatusOK, "OK"))
	d := newShareOperator(t, brokers)
	d.must("queue", "create", "flows", "--workflows", "--partitions", "1")
	start := strings.NewReader(`{"requests":[{"op":"start","workflow":"w"}]}`)
	started, err := http.Post("http://"+brokers[0].HTTPAddr()+"/v1/queues/flows/runs", "application/json", start)
	if err != nil || started.StatusCode != http.StatusOK {
		t.Fatalf("start a run: %v, %v", started, err)
	}
	_ = started.Body.Close()
	waits := map[string]*string{"chronos.schedule.input.routes": new("route")}
	if _, err := kadm.NewClient(d.client).CreateTopic(testContext(t), 1, -1, waits, "relayed"); err != nil {
		t.Fatal(err)
	}
	d.put("a")
	d.work("cat", "a")
	later := &kgo.Record{Topic: d.topic, Headers: []kgo.RecordHeader{{Key: "chronos-schedule-delay", Value: []byte("1h")}}}
	if err := d.client.ProduceSync(testContext(t), later).FirstErr(); err != nil {
		t.Fatal(err)
	}
	d.eventually(func() error {
		for _, b := range brokers {
			exported.add(b.Metrics())
		}
		var errs []error
		for _, q := range queries {
			errs = append(errs, exported.check(q))
		}
		return errors.Join(errs...)
	})
}
