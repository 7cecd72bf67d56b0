package apply

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/yamlfile"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// problem is an error or a warning. Its line is 0 if it concerns the whole file.
type problem struct {
	Line    int    `json:"line,omitempty"`
	Message string `json:"message"`
}

type problems []problem

func (p *problems) add(line int, format string, args ...any) {
	*p = append(*p, problem{line, fmt.Sprintf(format, args...)})
}

// sorted orders the problems by line. It drops the repeats that several uses of an anchor cause.
func (p problems) sorted() problems {
	return slices.Compact(slices.SortedFunc(slices.Values(p), func(a, b problem) int {
		return cmp.Or(a.Line-b.Line, strings.Compare(a.Message, b.Message))
	}))
}

// file is what a file declares.
type file struct {
	// name identifies the file as the owner of its recurring records.
	name      string
	resources []*resource
	records   []*declared
	// listsRecords is set if the file has a list of recurring records, which may be [].
	listsRecords bool
}

// entry is an item of one of the file's lists.
type entry struct {
	line  int
	lines map[string]int // by key, and by the name of a config
	// isBroken is set if the entry has an error, so that it cannot be compared with the server.
	isBroken bool
}

func (e *entry) lineOf(key string) int { return cmp.Or(e.lines[key], e.line) }

// resource is a topic or a queue.
type resource struct {
	entry
	name     string
	isQueue  bool
	keys     []string
	creation *queue.Creation
}

var flagInText = regexp.MustCompile(`--[a-z][a-z-]*`)

// problemOf converts a message of package queue, which names flags, to one that names keys.
func (s *resource) problemOf(message string) problem {
	key := s.creation.KeyIn(message)
	message = flagInText.ReplaceAllStringFunc(message, func(flag string) string {
		if !slices.Contains(s.keys, flag[2:]) {
			return flag
		}
		key = cmp.Or(key, flag[2:])
		return strconv.Quote(flag[2:])
	})
	return problem{s.lineOf(key), message}
}

// reader collects the contents and all errors of a file.
type reader struct {
	file
	problems
	nameLine    int
	recordLines map[jobID]int // of the first record with each ID
}

// read parses and checks a file, as far as that is possible without a server.
func read(data []byte) (*file, problems) {
	r := &reader{recordLines: map[jobID]int{}}
	roots, mistake := yamlfile.Parse(data)
	if mistake != nil {
		r.add(mistake.Line, "%s", mistake.Message)
	}
	for _, root := range roots {
		if !isNull(root) { // A document may have only comments.
			for _, f := range r.fields(root, "name, topics, queues and schedules", usage.FoldName) {
				r.section(f)
			}
		}
	}
	if r.nameLine == 0 && r.listsRecords {
		r.add(1, `a file with schedules needs a line such as "name: billing-service" at its top level; `+
			"the name tells its recurring records from those of other files")
	}
	for _, one := range r.records {
		one.setOwner(r.name)
	}
	return &r.file, r.problems
}

// placeholder matches a variable of a template. As a name, several files would share it.
var placeholder = regexp.MustCompile(`\$[{(A-Z]|\{\{`)

func (r *reader) section(f field) {
	switch f.key {
	case "name":
		name, ok := r.text(f)
		if name = strings.TrimFunc(name, flagvalue.Invisible); ok && name == "" {
			r.add(f.line, "name is empty")
		} else if placeholder.MatchString(name) {
			r.add(f.line, "name: %q has a variable that was not replaced; write the name itself", name)
		} else if ok && r.nameLine != 0 && name != r.name {
			r.add(f.line, "line %d gives the file another name; a file has only one", r.nameLine)
		}
		if r.nameLine == 0 {
			r.name, r.nameLine = name, f.line
		}
	case "topics", "queues":
		for _, item := range r.items(f) {
			r.resource(item, f.key == "queues")
		}
	case "schedules":
		r.listsRecords = r.listsRecords || f.value.Kind == yaml.SequenceNode
		for _, item := range r.items(f) {
			r.record(item)
		}
	default:
		if !strings.HasPrefix(f.key, "x-") { // These keys hold anchors, as in a Compose file.
			r.unknown(f, []string{"name", "topics", "queues", "schedules"})
		}
	}
}

func (r *reader) resource(item *yaml.Node, isQueue bool) {
	flags, before := pflag.NewFlagSet("", pflag.ContinueOnError), len(r.problems)
	s := &resource{
		line: item.Line, lines: map[string]int{}, isQueue: isQueue,
		keys: []string{"name", "partitions", "replicas", "config"}, creation: queue.New(flags),
	}
	if isQueue {
		s.keys = slices.Concat([]string{"name", "config", "group-config"}, usage.FlagNames(flags))
		s.keys = slices.DeleteFunc(s.keys, func(key string) bool { return key == "dry-run" })
	}
	fields := []field{{"name", item.Line, yamlfile.Target(item)}} // A name alone is an entry too.
	if yamlfile.Target(item).Kind != yaml.ScalarNode {
		fields = r.fields(item, "name", usage.FoldName)
	}
	var topicConfigs, groupConfigs map[string]string
	for _, f := range fields {
		s.lines[f.key] = f.line
		switch {
		case !slices.Contains(s.keys, f.key):
			r.unknown(f, s.keys)
		case f.key == "name":
			s.name, _ = r.text(f)
		case f.key == "config":
			topicConfigs = r.configs(f, s.lines)
		case f.key == "group-config":
			groupConfigs = r.configs(f, s.lines)
		default:
			r.setFlag(flags, f)
		}
	}
	s.creation.DeclareTopic(topicConfigs)
	if isQueue {
		s.creation.DeclareQueue(topicConfigs, groupConfigs)
	}
	if s.lines["name"] == 0 {
		r.add(s.line, `the key "name" is missing`)
	} else if s.name != "" && r.isTopicName("name", s.name, s.lineOf("name")) {
		r.checkResource(s)
	}
	s.isBroken = len(r.problems) > before
	r.resources = append(r.resources, s)
}

func (r *reader) setFlag(flags *pflag.FlagSet, f field) {
	text, ok := r.text(f)
	if !ok {
		return
	}
	value := text
	if flags.Lookup(f.key).Value.Type() == "bool" {
		value = boolean(text)
	}
	if err := flags.Set(f.key, value); err != nil && flags.Lookup(f.key).Value.Type() == "bool" {
		r.add(f.line, "%s: %q: want true or false", f.key, text)
	} else if err != nil {
		r.add(f.line, "%s: %q: %v", f.key, text, usage.PlainCause(err))
	}
}

// boolean converts yes, no, on and off, and returns other text unchanged.
func boolean(text string) string {
	if v := flagvalue.Boolean(new(bool)); v.Set(text) == nil {
		return v.String()
	}
	return text
}

func (r *reader) isTopicName(key, name string, line int) bool {
	err := metadata.ValidTopicName(name)
	if err != nil {
		r.add(line, "%s: %v", key, err)
	} else if strings.HasPrefix(name, "__") {
		r.add(line, "%s: %s begins with __, as only internal topics do", key, name)
		return false
	}
	return err == nil
}

// checkResource checks the keys of a resource against each other, and against earlier entries.
func (r *reader) checkResource(s *resource) {
	if err := s.creation.Check(s.name); err != nil {
		r.problems = append(r.problems, s.problemOf(err.Error()))
	}
	found := s.creation.Contradictions()
	for _, name := range slices.Sorted(maps.Keys(found)) {
		r.add(s.lineOf(name), "%s", s.problemOf(found[name]).Message)
	}
	for _, other := range r.resources {
		switch {
		case other.name == s.name:
			r.add(s.line, "line %d already declares %s; merge the two entries", other.line, s.name)
		case strings.ReplaceAll(other.name, ".", "_") == strings.ReplaceAll(s.name, ".", "_"):
			r.add(s.line, "%s collides with %s on line %d, because . and _ count as the same in the "+
				"names of topics", s.name, other.name, other.line)
		case s.sharesGroupWith(other):
			s.creation.ShareGroupWith(other.creation)
			for _, name := range s.creation.Disagreements(other.creation) {
				r.add(s.lineOf(s.creation.KeyIn(name)), "the queue on line %d has the same group, and "+
					"gives it another %s; give both the same value", other.line, name)
			}
		}
	}
}

func (s *resource) sharesGroupWith(other *resource) bool {
	return s != other && s.isQueue && other.isQueue && s.creation.Group() == other.creation.Group()
}

// field is a key with its value, which is not an alias.
type field struct {
	key   string
	line  int
	value *yaml.Node
}

func isNull(node *yaml.Node) bool { return node.Kind == yaml.ScalarNode && node.Tag == "!!null" }

// fields returns the keys of a mapping, with those that "<<" merges into it. examples names keys
// for the error about another kind of node.
func (r *reader) fields(node *yaml.Node, examples string, fold func(string) string) (all []field) {
	isTaken := map[string]bool{}
	isSeen := map[*yaml.Node]bool{} // It ends cycles, and keeps the work linear.
	var visit func(*yaml.Node)
	visit = func(node *yaml.Node) {
		line := node.Line
		if node = yamlfile.Target(node); isSeen[node] {
			return
		}
		isSeen[node] = true
		if node.Kind != yaml.MappingNode {
			r.add(line, `want lines of the form "key: value", with keys such as %s`, examples)
			return
		}
		var merged []*yaml.Node
		lines := map[string]int{}
		for pair := range slices.Chunk(node.Content, 2) {
			f := field{fold(yamlfile.Target(pair[0]).Value), pair[0].Line, yamlfile.Target(pair[1])}
			switch {
			case f.key == "<<" && f.value.Kind == yaml.SequenceNode:
				merged = append(merged, f.value.Content...)
			case f.key == "<<":
				merged = append(merged, pair[1])
			case lines[f.key] != 0:
				r.add(f.line, "the key %q is already on line %d", f.key, lines[f.key])
			case !isTaken[f.key]:
				all = append(all, f)
			}
			lines[f.key], isTaken[f.key] = cmp.Or(lines[f.key], f.line), true
		}
		for _, other := range merged {
			visit(other)
		}
	}
	visit(node)
	return all
}

// items returns the entries of a list. A key without a value has none.
func (r *reader) items(f field) []*yaml.Node {
	if f.value.Kind != yaml.SequenceNode && !isNull(f.value) {
		r.add(f.line, `%s must be a list; begin each entry with "- "`, f.key)
		return nil
	}
	return f.value.Content
}

// text returns a value as it is written, so that no, 007 and 1.10 stay text.
func (r *reader) text(f field) (_ string, ok bool) {
	switch tag := f.value.Tag; {
	case isNull(f.value):
		r.add(f.line, "%s has no value; give it one, or remove the key", f.key)
	case f.value.Kind != yaml.ScalarNode:
		r.add(f.line, "%s needs a single value; put quotes around text that begins with { or [", f.key)
	case !strings.HasPrefix(tag, "!!"), tag == "!!binary":
		r.add(f.line, "%s has the unsupported tag %s; put quotes around text that begins with !",
			f.key, tag)
	case f.value.Value == "" && (f.key == "name" || f.key == "topic"):
		r.add(f.line, "%s is empty", f.key)
	default:
		return f.value.Value, true
	}
	return "", false
}

func (r *reader) unknown(f field, keys []string) {
	advice := usage.Suggest(f.key, keys, "%q",
		"remove it; the keys here are "+strings.Join(keys, ", "))
	name := strings.ReplaceAll(f.key, "-", ".")
	if _, isConfig := metadata.LookupConfig(name); isConfig && slices.Contains(keys, "config") {
		advice = "write " + name + ` below the key "config"`
	}
	r.add(f.line, "unknown key %q; %s", f.key, advice)
}
