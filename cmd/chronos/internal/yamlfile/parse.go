package yamlfile

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"slices"
	"sort"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/bom"
)

// Mistake is the reason why a file cannot be read.
type Mistake struct {
	Line    int // counted from 1
	Message string
}

// Parse returns the root of each document in a file, or else the first mistake.
func Parse(data []byte) ([]*yaml.Node, *Mistake) {
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(bom.Decode(data)))
	lines := strings.Split(text, "\n")
	roots, err := documents(data)
	if err != nil {
		return nil, diagnose(lines, err)
	}
	if m := findInvisible(lines, roots); m != nil {
		return nil, m
	}
	return roots, nil
}

func documents(data []byte) (roots []*yaml.Node, _ error) {
	for decoder := yaml.NewDecoder(bytes.NewReader(data)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return roots, nil
		} else if err != nil {
			return nil, err
		}
		roots = append(roots, document.Content...)
	}
}

// diagnose finds the line and the cause of an error of the parser.
func diagnose(lines []string, err error) *Mistake {
	cause := parserPrefix.ReplaceAllString(err.Error(), "")
	isBrokenUTF16 := strings.Contains(cause, "UTF-16") || strings.Contains(cause, "surrogate")
	if at := slices.IndexFunc(lines, func(line string) bool {
		return !bom.IsUTF8([]byte(line)) || isBrokenUTF16 && strings.ContainsRune(line, utf8.RuneError)
	}); at >= 0 {
		return &Mistake{at + 1, "a character is not in UTF-8; save the file as UTF-8"}
	}
	parseFirst := func(n int) ([]*yaml.Node, error) {
		return documents([]byte(strings.Join(lines[:n], "\n")))
	}
	// The parser names no line, or that of the enclosing block. The fault is in the first line with
	// which the same error appears, unless an invisible character has misled the parser before it.
	at := sort.Search(len(lines)-1, func(i int) bool {
		_, early := parseFirst(i + 1)
		return early != nil && early.Error() == err.Error()
	})
	before, _ := parseFirst(at)
	if m := findInvisible(lines[:at], before); m != nil {
		return m
	}
	return &Mistake{at + 1, explain(lines[at], cause)}
}

// findInvisible finds a no-break space that stands for a space, or the mark of a second file. To
// the parser they are letters, so the file can be valid and yet mean something else than it shows.
func findInvisible(lines []string, roots []*yaml.Node) *Mistake {
	styles := map[int]yaml.Style{} // of the last node that begins on each line
	var visit func([]*yaml.Node)
	visit = func(nodes []*yaml.Node) {
		for _, node := range nodes {
			styles[node.Line] = node.Style
			visit(node.Content)
		}
	}
	visit(roots)
	const verbatim = yaml.LiteralStyle | yaml.FoldedStyle |
		yaml.SingleQuotedStyle | yaml.DoubleQuotedStyle
	isInText := false
	for i, line := range lines {
		style, beginsNode := styles[i+1]
		if beginsNode {
			isInText = style&verbatim != 0
		}
		if (beginsNode || !isInText) && invisible.MatchString(line) {
			return &Mistake{i + 1, explain(line, "")}
		}
	}
	return nil
}

var (
	parserPrefix = regexp.MustCompile(`^yaml: (line \d+: )?`)
	// invisible matches such a character in the indentation, or after the colon of a key.
	invisible = regexp.MustCompile(`^[ \t-]*(?:[\w.-]+:)?[\x{a0}\x{feff}]`)
	// bareCron matches an unquoted cron that YAML takes for an alias or rejects. The name of an anchor
	// cannot have the blank or the slash that follows the first star of a cron.
	bareCron = regexp.MustCompile(`(?i)\bcron\s*:\s+(?:&\S+\s+)?(?:\*[\s/,]|[@?])`)
	tabbed   = regexp.MustCompile(`^[ -]*\t`)
)

// explain returns the message for a faulty line. It quotes nothing, because the line may be secret.
func explain(line, cause string) string {
	switch content := strings.TrimSpace(line); {
	case strings.Contains(line, bom.Mark):
		return "this line has an invisible byte order mark, as in files that were joined; remove it"
	case invisible.MatchString(line):
		return "this line has a no-break space; replace it with a normal space"
	case tabbed.MatchString(line) && strings.Contains(cause, "indentation space is expected"):
		return "this line begins with a tab; indent with spaces, and if the tab is part of the text, " +
			"state the block's indentation, as in |2"
	case tabbed.MatchString(line):
		return "this line is indented with a tab; use only spaces"
	case bareCron.MatchString(line):
		return `a cron that begins with *, ? or @ needs quotes, as in cron: "*/5 * * * *"`
	case strings.Contains(cause, "unknown escape"):
		return `a backslash in double quotes begins an escape that YAML does not know; write / for \/, ` +
			`and \\ for a backslash`
	case strings.HasPrefix(content, "```"):
		return "this line is a Markdown code fence; remove it"
	case strings.HasPrefix(content, "<<<<<<<"), strings.HasPrefix(content, "======="):
		return "this line marks a merge conflict; resolve it"
	default:
		return "invalid YAML: " + cause + "; check the indentation, and put quotes around a value " +
			`that contains ": " or begins with one of * & @ % { [`
	}
}

// Target returns the node for which an alias stands, and any other node unchanged.
func Target(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		return node.Alias
	}
	return node
}
