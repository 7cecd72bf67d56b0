package stream

import (
	"encoding/binary"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Format is a parsed format string for records, in the syntax of kcat's -f flag.
type Format []part

// part appends a part of a record to a line.
type part func(line []byte, r *kgo.Record) []byte

// FormatHelp lists the placeholders and escape sequences of a format string.
const FormatHelp = `%s value, %k key, %h headers, %t topic, %p partition, %o offset,
%T timestamp in ms, %S and %K length of value and key (-1: null), %R length of the value in 4 bytes,
%%; \n \r \t \\ \xNN`

// parts maps the character after a percent sign to the function that formats it.
var parts = map[byte]part{
	'%': func(line []byte, _ *kgo.Record) []byte { return append(line, '%') },
	's': func(line []byte, r *kgo.Record) []byte { return append(line, r.Value...) },
	'S': func(line []byte, r *kgo.Record) []byte { return appendLength(line, r.Value) },
	'R': func(line []byte, r *kgo.Record) []byte {
		n := -1
		if r.Value != nil {
			n = len(r.Value)
		}
		return binary.BigEndian.AppendUint32(line, uint32(int32(n)))
	},
	'k': func(line []byte, r *kgo.Record) []byte { return append(line, r.Key...) },
	'K': func(line []byte, r *kgo.Record) []byte { return appendLength(line, r.Key) },
	't': func(line []byte, r *kgo.Record) []byte { return append(line, r.Topic...) },
	'p': func(line []byte, r *kgo.Record) []byte {
		return strconv.AppendInt(line, int64(r.Partition), 10)
	},
	'o': func(line []byte, r *kgo.Record) []byte { return strconv.AppendInt(line, r.Offset, 10) },
	'T': func(line []byte, r *kgo.Record) []byte {
		return strconv.AppendInt(line, r.Timestamp.UnixMilli(), 10)
	},
	'h': func(line []byte, r *kgo.Record) []byte {
		for i, h := range r.Headers {
			if i > 0 {
				line = append(line, ',')
			}
			line = append(append(append(line, h.Key...), '='), h.Value...)
		}
		return line
	},
}

func appendLength(line, field []byte) []byte {
	if field == nil {
		return append(line, "-1"...)
	}
	return strconv.AppendInt(line, int64(len(field)), 10)
}

// escapes maps the character after a backslash to the byte that it represents.
var escapes = map[byte]byte{'n': '\n', 'r': '\r', 't': '\t', '\\': '\\', '0': 0}

// ParseFormat parses a format string.
func ParseFormat(text string) (Format, error) {
	var f Format
	var literal []byte
	flush := func() {
		if len(literal) > 0 {
			words := literal
			f = append(f, func(line []byte, _ *kgo.Record) []byte { return append(line, words...) })
			literal = nil
		}
	}
	for i := 0; i < len(text); i++ {
		if c := text[i]; c != '%' && c != '\\' {
			literal = append(literal, c)
			continue
		}
		i++
		if i == len(text) {
			return nil, fmt.Errorf("the format ends with %q; double the character to print it literally",
				text[i-1:])
		}
		if text[i-1] == '%' {
			p := parts[text[i]]
			if p == nil {
				return nil, fmt.Errorf("unknown placeholder %q in the format; valid placeholders are\n%s",
					text[i-1:i+1], FormatHelp)
			}
			flush()
			f = append(f, p)
			continue
		}
		c, n, err := unescape(text[i:])
		if err != nil {
			return nil, err
		}
		literal = append(literal, c)
		i += n - 1
	}
	flush()
	return f, nil
}

// unescape decodes the text after a backslash. It returns the decoded byte and the number of bytes
// consumed.
func unescape(text string) (c byte, n int, err error) {
	if c, ok := escapes[text[0]]; ok {
		return c, 1, nil
	}
	if text[0] == 'x' && len(text) >= 3 {
		if c, err := strconv.ParseUint(text[1:3], 16, 8); err == nil {
			return byte(c), 3, nil
		}
	}
	return 0, 0, fmt.Errorf("unknown escape sequence %q in the format; valid sequences are %s",
		`\`+text[:1], `\n \r \t \\ \xNN`)
}

// Append appends a record to a line.
func (f Format) Append(line []byte, r *kgo.Record) []byte {
	for _, p := range f {
		line = p(line, r)
	}
	return line
}
