package queue

import (
	"encoding/base64"
	"fmt"
	"net/url"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/batch"
)

// jobFilter holds the flags that select jobs.
type jobFilter struct {
	flags                 *pflag.FlagSet
	topic, key, keyBase64 string
	id, failure           string
	partition             int32
	offset                int64
}

// register adds the flags.
func (f *jobFilter) register(flags *pflag.FlagSet) {
	f.flags = flags
	flags.StringVarP(&f.topic, "topic", "t", "", "select the jobs of this topic")
	flags.Int32VarP(&f.partition, "partition", "p", 0, "select the jobs of this partition of --topic")
	flags.Int64Var(&f.offset, "offset", 0, "select the job at this offset of --partition")
	flags.StringVarP(&f.key, "key", "k", "", "select the jobs with this key")
	flags.StringVar(&f.keyBase64, "key-base64", "", "select the jobs with this binary key, in base64")
	flags.StringVar(&f.id, "id", "", "select the jobs with this schedule ID")
	flags.StringVar(&f.failure, "failure", "", "select the jobs whose last failure contains this text")
}

// selected validates the flags, and returns those that were set.
func (f *jobFilter) selected() (b httpapi.JobFilter, _ error) {
	has := f.flags.Changed
	for _, name := range []string{"topic", "key", "key-base64", "id", "failure"} {
		if has(name) && f.flags.Lookup(name).Value.String() == "" {
			return b, usage.Errorf("--%s is empty; give it a value, or leave it out", name)
		}
	}
	switch _, err := base64.StdEncoding.DecodeString(f.keyBase64); {
	case err != nil:
		return b, usage.Errorf("--key-base64 is not standard base64 with padding")
	case has("key") && has("key-base64"):
		return b, usage.Errorf("give either --key or --key-base64, not both")
	case f.partition < 0 || f.offset < 0:
		return b, usage.Errorf("--partition and --offset count from 0")
	case has("partition") && !has("topic"):
		return b, usage.Errorf("--partition requires --topic")
	case has("offset") && !has("partition"):
		return b, usage.Errorf("--offset requires --topic and --partition")
	case has("key-base64"):
		b.KeyBase64 = &f.keyBase64
	case !utf8.ValidString(f.key):
		b.KeyBase64 = new(base64.StdEncoding.EncodeToString([]byte(f.key)))
	case has("key"):
		b.Key = &f.key
	}
	if !utf8.ValidString(f.id) {
		b.IDBase64 = new(base64.StdEncoding.EncodeToString([]byte(f.id)))
	} else if has("id") {
		b.ID = &f.id
	}
	if has("failure") {
		b.Failure = &f.failure
	}
	if has("topic") {
		b.Topic = &f.topic
	}
	if has("partition") {
		b.Partition = &f.partition
	}
	if has("offset") {
		b.Offset = new(batch.Offset(f.offset))
	}
	return b, nil
}

// stateFlag is the flag --state.
type stateFlag struct {
	flags *pflag.FlagSet
	names []string
}

func (s *stateFlag) register(flags *pflag.FlagSet, names string) {
	s.flags = flags
	flags.StringSliceVar(&s.names, "state", nil, "select the jobs in these states: "+names)
}

// selected returns the given names. The server refuses an unknown one.
func (s *stateFlag) selected() ([]string, error) {
	if s.flags.Changed("state") && len(s.names) == 0 {
		return nil, usage.Errorf("--state is empty; give it a value, or leave it out")
	}
	return s.names, nil
}

func queryOf(b httpapi.JobFilter) url.Values {
	query := url.Values{}
	setIfGiven(query, "topic", b.Topic)
	setIfGiven(query, "partition", b.Partition)
	setIfGiven(query, "offset", b.Offset)
	setIfGiven(query, "key", b.Key)
	setIfGiven(query, "key_base64", b.KeyBase64)
	setIfGiven(query, "id", b.ID)
	setIfGiven(query, "id_base64", b.IDBase64)
	setIfGiven(query, "failure", b.Failure)
	return query
}

func setIfGiven[T any](query url.Values, name string, value *T) {
	if value != nil {
		query.Set(name, fmt.Sprint(*value))
	}
}
