package run

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf16"
)

// dataRunesMax limits the length of JSON in a table cell.
const dataRunesMax = 60

// dataText returns JSON on one line. It escapes the characters that could control the terminal, so
// the text still has the same value.
func dataText(data json.RawMessage) string {
	var compact bytes.Buffer
	if json.Compact(&compact, data) != nil { // A response has only valid JSON, or none.
		return "null"
	}
	var text strings.Builder
	for _, r := range compact.String() {
		if unicode.IsGraphic(r) {
			text.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&text, `\u%04x`, unit)
		}
	}
	return text.String()
}

// dataCell shortens dataText for a table cell. It returns "" for null.
func dataCell(data json.RawMessage) string {
	text := dataText(data)
	if text == "null" {
		return ""
	}
	if runes := []rune(text); len(runes) > dataRunesMax {
		return string(runes[:dataRunesMax-1]) + "…"
	}
	return text
}
