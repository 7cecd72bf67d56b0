package pending

import "github.com/chronosdb/chronosdb/log/batch"

// RPC bodies are JSON, whose strings must be valid UTF-8. These types shadow each string field that
// may hold arbitrary bytes with a []byte of the same name.
type (
	wireFilter struct {
		Filter
		ID       []byte `json:"ID"`
		IDPrefix []byte `json:"IDPrefix"`
	}
	wireRecord struct {
		Record
		ID      []byte       `json:"ID"`
		Cron    []byte       `json:"Cron"`
		Tz      []byte       `json:"Tz"`
		Headers []wireHeader `json:"Headers"`
	}
	wireHeader struct {
		Key   []byte `json:"Key"`
		Value []byte `json:"Value"`
	}
	wirePage struct {
		Records   []wireRecord `json:"Records"`
		Next      string       `json:"Next"`
		IsLagging bool         `json:"Lagging,omitempty"`
		IsBound   bool         `json:"IsBound,omitempty"` // version 0.7.0 needs it after a Filter.Reach
	}
)

func filterToWire(f Filter) wireFilter { return wireFilter{f, []byte(f.ID), []byte(f.IDPrefix)} }

func (w *wireFilter) filter() Filter {
	f := w.Filter
	f.ID, f.IDPrefix = string(w.ID), string(w.IDPrefix)
	return f
}

func recordToWire(r Record) wireRecord {
	w := wireRecord{Record: r, ID: []byte(r.ID), Cron: []byte(r.Cron), Tz: []byte(r.Tz)}
	for _, h := range r.Headers {
		w.Headers = append(w.Headers, wireHeader{[]byte(h.Key), h.Value})
	}
	return w
}

func (w *wireRecord) record() Record {
	r := w.Record
	r.ID, r.Cron, r.Tz, r.Headers = string(w.ID), string(w.Cron), string(w.Tz), nil
	for _, h := range w.Headers {
		r.Headers = append(r.Headers, batch.Header{Key: string(h.Key), Value: h.Value})
	}
	return r
}

func pageToWire(records []Record, next string) wirePage {
	page := wirePage{Next: next}
	for _, r := range records {
		page.Records = append(page.Records, recordToWire(r))
	}
	return page
}
