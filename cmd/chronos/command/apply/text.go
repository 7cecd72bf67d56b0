package apply

import (
	"crypto/rand"
	"errors"
	"io"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/bom"
)

// blanks are the characters with which people indent. Web pages and chats have no-break spaces.
const blanks = " \t\u00a0"

var (
	// bareCron matches an unquoted cron that YAML would take for an alias or reject. The name of an
	// anchor cannot have the blank or the slash that follows the first star of a cron.
	bareCron = regexp.MustCompile(
		`(?i)^(\s*(?:-\s+)?cron\s*:\s+(?:&\S+\s+)?)((?:\*[\s/,]|[@?])[^']*?)(\s+#.*|\s*)$`)
	// blockStart matches a line after which a block of literal text begins. Its group ends at the key.
	blockStart = regexp.MustCompile(`^(\s*(?:-\s+)?)[^#]*:\s+(?:&\S+\s+)?[|>][-+\d]*\s*(?:#.*)?$`)
	// noBreak matches a key that a no-break space follows.
	noBreak = regexp.MustCompile(`^((?:-\s+)?[\w.-]+:)\x{a0}`)
	// blockStyle matches the end of such a line, unless it states the block's indentation.
	blockStyle = regexp.MustCompile(`^([^#]*[|>])([-+]?\s*(?:#.*)?)$`)
	// parserPrefix matches the start of the parser's errors.
	parserPrefix = regexp.MustCompile(`^yaml: (line \d+: )?`)
)

// documents returns the root of each YAML document in a file.
func (r *reader) documents(data []byte) []*yaml.Node {
	data, err := bom.Decode(data)
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(data))
	// Files that were joined have a byte order mark before each part.
	lines := strings.Split(strings.ReplaceAll(text, "\n\ufeff", "\n"), "\n")
	if err != nil {
		r.add(len(lines), "%v; save the file as UTF-8", err)
		return nil
	}
	for i, line := range lines {
		if !utf8.ValidString(line) || strings.Contains(line, "\x00") {
			r.add(i+1, "a character is not in UTF-8; save the file as UTF-8")
			return nil
		}
	}
	lines = repair(lines)
	roots, err := parse(lines)
	if err != nil {
		// The parser names no line, or that of the enclosing block. The fault is in the first line with
		// which the same error appears.
		at := sort.Search(len(lines)-1, func(i int) bool {
			_, early := parse(lines[:i+1])
			return early != nil && early.Error() == err.Error()
		})
		r.add(at+1, "%s", explain(lines[at], parserPrefix.ReplaceAllString(err.Error(), "")))
	}
	return roots
}

func parse(lines []string) (roots []*yaml.Node, _ error) {
	// The parser lacks JSON's escape \/, and only it knows which text is in double quotes.
	slash := rand.Text()
	text := strings.NewReplacer(`\\`, `\\`, `\/`, slash).Replace(strings.Join(lines, "\n"))
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return roots, nil
		} else if err != nil {
			return nil, err
		}
		restoreSlashes(&document, slash)
		roots = append(roots, document.Content...)
	}
}

func restoreSlashes(node *yaml.Node, standIn string) {
	slash := `\/`
	if node.Style&yaml.DoubleQuotedStyle != 0 {
		slash = "/"
	}
	node.Value = strings.ReplaceAll(node.Value, standIn, slash)
	for _, child := range node.Content {
		restoreSlashes(child, standIn)
	}
}

func indentOf(line string) string { return line[:len(line)-len(strings.TrimLeft(line, blanks))] }

// repair rewrites what YAML forbids although its meaning is clear. It keeps the line numbers, and
// the text of blocks.
func repair(lines []string) []string {
	// A tab is one level. Beside lines that begin with a space, its width would be a guess.
	tab := "  "
	if slices.ContainsFunc(lines, func(line string) bool {
		content := strings.TrimLeft(line, blanks)
		return strings.HasPrefix(line, " ") && content != "" && content[0] != '#'
	}) {
		tab = "\t"
	}
	spaces := strings.NewReplacer("\t", tab, "\u00a0", " ")
	repaired := make([]string, len(lines))
	keyLine, keyColumn, margin := 0, -1, "" // of the current block; its first line sets the margin
	for i, line := range lines {
		indent := indentOf(line)
		content := line[len(indent):]
		if keyColumn >= 0 && (content == "" || len(spaces.Replace(indent)) > keyColumn) {
			if margin == "" && content != "" {
				margin = indent
				// The parser takes a tab at the start of the text for indentation, unless it knows the width.
				if width := strings.Index(spaces.Replace(indent), "\t") - keyColumn; width > 0 {
					margin, _, _ = strings.Cut(indent, "\t")
					repaired[keyLine] = blockStyle.ReplaceAllString(repaired[keyLine],
						"${1}"+strconv.Itoa(width)+"$2")
				}
			}
			if rest, ok := strings.CutPrefix(line, margin); ok && margin != "" {
				repaired[i] = spaces.Replace(margin) + rest
			} else if content != "" {
				repaired[i] = line
			}
			continue
		}
		if keyColumn, margin = -1, ""; content == "" || content[0] == '#' {
			repaired[i] = strings.Repeat(" ", len(indent)) + content
			continue
		}
		if rest, ok := strings.CutPrefix(content, "-\t"); ok && tab != "\t" {
			content = "- " + rest
		}
		content = noBreak.ReplaceAllString(content, "$1 ")
		repaired[i] = bareCron.ReplaceAllString(spaces.Replace(indent)+content, "$1'$2'$3")
		if found := blockStart.FindStringSubmatch(repaired[i]); found != nil {
			keyLine, keyColumn = i, len(found[1])
		}
	}
	return repaired
}

// explain returns the message for a line that the parser has rejected for the given cause.
func explain(line, cause string) string {
	content := strings.TrimLeft(line, blanks)
	switch {
	case strings.Contains(indentOf(line), "\t"), strings.HasPrefix(content, "-\t"):
		return "this line is indented with a tab, and others with spaces; use only spaces"
	case strings.HasPrefix(content, "```"):
		return "this line is a Markdown code fence; remove it"
	case strings.HasPrefix(content, "<<<<<<<"), strings.HasPrefix(content, "======="):
		return "this line marks a merge conflict; resolve it"
	default:
		return "invalid YAML: " + cause + "; check the indentation, and put quotes around a value " +
			`that contains ": " or begins with one of * & @ % { [`
	}
}
