package metrics

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// labelSeparator joins the label names of a family, and the label values of a sample. Only the last
// value may contain it. A group ID can contain a comma, but a topic name cannot.
const labelSeparator = ","

// family defines a counter or a gauge. read returns the samples keyed by their joined label values,
// or by "" if the family has no labels.
type family struct {
	name  string
	help  string
	kind  prometheus.ValueType
	label string
	read  func(s Snapshot) map[string]float64
}

// labels splits joined label names or label values.
func (f *family) labels(joined string) []string {
	if f.label == "" {
		return nil
	}
	return strings.SplitN(joined, labelSeparator, 1+strings.Count(f.label, labelSeparator))
}

// scalar builds the read function of a family without labels.
func scalar(read func(s Snapshot) float64) func(s Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 { return map[string]float64{"": read(s)} }
}

// Each calls visit with the definition of every metric, for the manual's reference.
func Each(visit func(name, labels, kind, help string)) {
	for _, f := range families {
		visit(f.name, f.label, strings.ToLower(f.kind.ToDTO().String()), f.help)
	}
	for _, h := range histograms {
		visit(h.name, h.label, "histogram", h.help)
	}
}
